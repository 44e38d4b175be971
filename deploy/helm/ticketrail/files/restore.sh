#!/bin/sh
# Restores the backup $FROM of the current directory into $TICKETRAIL_DATA_DIR, which `rail` refuses unless it is empty.
set -eu

name=$FROM
if [ "$name" = latest ]; then
  name=$(backups | head -n 1) earlier=$(ahead)
  if [ -n "$earlier" ]; then
    echo "expected a name in restore.from: $name is the latest backup, but $earlier is of an earlier cluster, whose data it may lack" >&2
    exit 1
  fi
fi
if [ ! -d "$name" ]; then
  echo "expected the backup $FROM (restore.from), but the volume has these: $(backups | xargs | grep . || echo none)" >&2
  exit 1
fi
echo "restoring $name"
[ "$PAUSED" = false ] || set -- --paused
exec rail backup restore "$name" "$@"
