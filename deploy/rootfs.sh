#!/usr/bin/env bash
# Writes the file system of the image as a tar archive: rootfs.sh RAIL NOTICES ARCHIVE
# NOTICES is a folder that `cargo xtask dist --notices` has filled.
#
# The Dockerfile and `cargo xtask dist` both run it, so that their images have the same files. It needs Debian or a derivative
# with current package lists, but not root.
set -euo pipefail
umask 022

fail() {
    echo "rootfs.sh: $*" >&2
    exit 1
}

(($# == 3)) || fail "expected the arguments RAIL, NOTICES and ARCHIVE, but got $#"
rail=$1 notices=$2 archive=$3
[[ -f $rail && -x $rail ]] || fail "expected a program at $rail, but there is none"
command -v apt-get >/dev/null || fail "expected Debian or a derivative, but there is no apt-get; use deploy/Dockerfile"

work=$(mktemp --directory)
trap 'rm -rf "$work"' EXIT
root=$work/root unpacked=$work/unpacked
mkdir -p "$root"/{dev,proc,sys,tmp,etc/ssl/certs,usr/{bin,lib,lib64},var/lib/dpkg/status.d} "$unpacked"
chmod 1777 "$root/tmp"
for folder in bin lib lib64; do
    ln -s "usr/$folder" "$root/$folder"
done
install -D --mode=0755 "$rail" "$root/usr/local/bin/rail"
install -D --mode=0644 --target-directory "$root/usr/share/doc/ticketrail" "$notices"/*

# These are downloaded, not copied: a machine's own certificates may include authorities that only its owner trusts.
(cd "$work" && apt-get download -qq -o APT::Sandbox::User="$(id --user --name)" busybox ca-certificates) ||
    fail "expected to download busybox and ca-certificates, but apt-get failed; run \`apt-get update\` first"
for deb in "$work"/*.deb; do
    package=$(dpkg-deb --field "$deb" Package)
    dpkg-deb --extract "$deb" "$unpacked"
    install -D --mode=0644 {"$unpacked","$root"}"/usr/share/doc/$package/copyright"
    # Scanners for vulnerabilities read the versions of packages here.
    { dpkg-deb --field "$deb" && echo "Status: install ok installed"; } >"$root/var/lib/dpkg/status.d/$package"
done
# Some of the files do not end their last line.
find "$unpacked/usr/share/ca-certificates/mozilla" -name '*.crt' -print0 | LC_ALL=C sort --zero-terminated |
    xargs --null awk 1 >"$root/etc/ssl/certs/ca-certificates.crt"

# `rail work --exec` needs sh, and `kubectl cp` needs tar.
busybox=$root/usr/bin/busybox
install --mode=0755 "$(find "$unpacked" -type f -path '*/bin/busybox')" "$busybox"
applets=$("$busybox" --list)
for applet in $applets; do
    [[ $applet == busybox ]] || ln -s busybox "$root/usr/bin/$applet"
done

# The libraries are this machine's, since the program was linked with them. Debian's come before those of another compiler.
needed=$(LD_LIBRARY_PATH=/lib/$(uname --machine)-linux-gnu ldd "$rail" "$busybox")
[[ $needed != *"not found"* ]] || fail "expected all libraries of $rail on this machine, but:"$'\n'"$needed"
libraries=$(grep --only-matching '/[^ ]* (0x' <<<"$needed" | cut --delimiter=' ' --fields=1 | sort --unique)
for library in $libraries; do
    install -D --mode=0755 "$library" "$root/usr${library#/usr}"
    # dpkg may know the file with or without /usr.
    file=$(realpath "$library")
    owner=$(dpkg-query --search "$file" 2>/dev/null || dpkg-query --search "${file#/usr}") ||
        fail "expected $library to come from a package, but dpkg does not know it"
    package=${owner%%:*}
    install -D --mode=0644 {"","$root"}"/usr/share/doc/$package/copyright"
    dpkg-query --status "${owner%%: *}" >"$root/var/lib/dpkg/status.d/$package"
done
# The copyright files refer to these.
cp --recursive /usr/share/common-licenses "$root/usr/share/"
cp --dereference /etc/os-release "$root/etc/"

# The runtime adds /etc/hosts and /etc/resolv.conf. Since 2.34, glibc needs no further library to read them.
printf '%s\n' 'passwd: files' 'group: files' 'hosts: files dns' >"$root/etc/nsswitch.conf"
printf '%s\n' 'root:x:0:0::/:/bin/sh' 'ticketrail:x:65532:65532::/:/bin/sh' >"$root/etc/passwd"
printf '%s\n' 'root:x:0:' 'ticketrail:x:65532:' >"$root/etc/group"

# The same files give the same archive.
same=(--sort=name --mtime=@0 --numeric-owner --format=gnu)
tar --create --file "$archive" "${same[@]}" --owner=0 --group=0 --directory "$root" bin dev etc lib lib64 proc sys tmp usr var
install --directory --mode=0700 "$root/data"
tar --append --file "$archive" "${same[@]}" --owner=65532 --group=65532 --directory "$root" data
