#!/bin/sh
# Functions on the backups in the current directory, which backup.sh and restore.sh both get.

# Their names, newest first.
backups() { printf '%s\n' ????????T??????Z | grep -v '?' | sort -r; }

# Usage: field NAME KEY. Prints a value of a backup's manifest.
field() { sed -n "s/^ *\"$2\": \"*\([0-9a-f]*\).*/\1/p" "$1/MANIFEST.json" 2>/dev/null || true; }

# Whether a backup is of a cluster that started on empty volumes. A restore or a recovery lifts the log's index to 10^12 or more.
began_empty() {
  index=$(field "$1" index)
  [ -n "$index" ] && [ "${#index}" -le 12 ]
}

# The last backup of each cluster that such an empty one has replaced. It may be the only copy of that cluster's data.
orphans() {
  next='' newer=''
  for each in $(backups); do
    cluster=$(field "$each" cluster_id)
    [ -n "$cluster" ] || continue
    case $newer in
      *"$cluster"*) ;;
      *) if [ -n "$next" ] && began_empty "$next"; then echo "$each"; fi ;;
    esac
    next=$each newer="$newer $cluster"
  done
}

# The backups that have once been found to be orphans. Each has a file NAME.kept, since the backups that showed it are pruned.
kept() { for each in $(backups); do if [ -e "$each.kept" ]; then echo "$each"; fi; done; }
