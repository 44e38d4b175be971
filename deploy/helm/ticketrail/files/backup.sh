#!/bin/sh
# Adds a backup to the current directory, then deletes all but the newest $KEEP. A backup gets its name only once it is verified, so
# a failed run never displaces a good one.
set -eu

# Left by runs that were killed. A run that still works is younger: its Job has a deadline.
find . -maxdepth 1 -name 'partial-*' -mmin +1440 -exec rm -rf {} +

name=$(date -u +%Y%m%dT%H%M%SZ)
partial=partial-$name-$(uname -n)
trap 'rm -rf "$partial"' EXIT
rail backup create --to "$partial" >/dev/null
rail backup verify "$partial"
mv -T "$partial" "$name"
sync .

for each in $(orphans); do touch "$each.kept"; done
for each in $(kept); do
  echo "warning: $each is kept: it is the last backup of a cluster that an empty one has replaced. Delete it once you do not need it" >&2
done
for each in $(backups | tail -n "+$((KEEP + 1))"); do
  [ -e "$each.kept" ] || rm -rf "$each"
done
for each in ????????T??????Z.kept; do
  [ -d "${each%.kept}" ] || rm -f "$each"
done
echo "backups, newest first:"
backups
