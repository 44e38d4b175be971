#!/bin/sh
# Restores the backup $FROM of the current directory into $TICKETRAIL_DATA_DIR, which `rail` refuses unless it is empty.
set -eu

name=$FROM
if [ "$name" = latest ]; then
  name=$(backups | head -n 1) earlier=$({ orphans; kept; } | head -n 1)
  if [ -n "$earlier" ] && began_empty "$name"; then
    echo "expected a name in restore.from: the latest backup, $name, is of an empty cluster that has replaced the one in $earlier" >&2
    exit 1
  fi
  for each in $(kept); do
    echo "warning: $name may lack the data in $each, the last backup of a cluster that an empty one has replaced" >&2
  done
fi
if [ ! -d "$name" ]; then
  echo "expected the backup $FROM (restore.from), but the volume has these: $(backups | xargs | grep . || echo none)" >&2
  exit 1
fi
echo "restoring $name"
[ "$PAUSED" = false ] || set -- --paused
exec rail backup restore "$name" "$@"
