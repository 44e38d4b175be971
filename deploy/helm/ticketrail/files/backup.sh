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

kept=$(ahead)
[ -z "$kept" ] || echo "warning: $kept is kept: it is of an earlier cluster, whose data this one may lack. If none was lost, delete it" >&2
backups | tail -n "+$((KEEP + 1))" | grep -vxF "$kept" | xargs -r rm -rf
echo "backups, newest first:"
backups
