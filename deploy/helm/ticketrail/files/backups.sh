#!/bin/sh
# Functions on the backups in the current directory, which backup.sh and restore.sh both get.

# Their names, newest first.
backups() { printf '%s\n' ????????T??????Z | grep -v '?' | sort -r; }

# Usage: field NAME KEY. Prints a value of a backup's manifest.
field() { sed -n "s/^  \"$2\": \"*\([0-9a-f]*\).*/\1/p" "$1/MANIFEST.json" 2>/dev/null || true; }

# The backup of another cluster that is furthest ahead of the newest backup in the log, if there is one. A restored cluster continues
# the log of its backup. One that has started on empty volumes begins anew, so its backups lack what the lost one had.
ahead() {
  newest=$(backups | head -n 1)
  cluster=$(field "$newest" cluster_id) most=$(field "$newest" index) found=
  for other in $(backups); do
    index=$(field "$other" index)
    if [ "$(field "$other" cluster_id)" != "$cluster" ] && [ "${index:-0}" -gt "${most:-0}" ]; then
      found=$other most=$index
    fi
  done
  echo "$found"
}
