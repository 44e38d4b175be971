#!/bin/bash
# Furnishes fresh namespaces: sandbox.sh STATE CONDA DEBIAN IMAGE RAIL
# Afterwards all that the run needs is below /run/ticketrail, and the host's root file system, /sys and sysctls are read-only.
set -euo pipefail
[[ $(cat /proc/1/comm) == catatonit && -z $(ip route) ]] || { echo "expected to run in the namespaces of a test" >&2; exit 1; }
top=/run/ticketrail

mount -t tmpfs tmpfs /run
mkdir $top
mount --bind "$1" $top
mkdir -p $top/{bin,conda,debian,operator,pki,volumes,opt,tmp,var/{lib,log,tmp}} /run/etc/{changes,scratch}
touch $top/image.tar $top/bin/rail
mount --bind -o ro "$2" $top/conda
mount --bind -o ro "$3" $top/debian
mount --bind -o ro "$4" $top/image.tar
mount --bind -o ro "$5" $top/bin/rail
for program in ip{,6}tables{,-save,-restore}; do
  ln -s $top/debian/usr/sbin/xtables-nft-multi "$top/bin/$program"
done

# Kubernetes writes to fixed places in these.
ln -s /run $top/var/run
mount --bind $top/var /var
mount --bind $top/opt /opt
mount -t tmpfs tmpfs /dev/shm
# The S3 server puts its sockets there, whatever TMPDIR says.
mount -t tmpfs tmpfs /tmp
mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/etc/changes,workdir=/run/etc/scratch /etc
cp --remove-destination $top/node/{hosts,resolv.conf,nsswitch.conf} /etc/
mount -o remount,bind,ro /
echo node >/proc/sys/kernel/hostname

# A cgroup file system that is mounted now has this run's group as its root.
umount --recursive --lazy /sys
mount -t sysfs -o ro sysfs /sys
if grep -qv '^0::' /proc/self/cgroup; then
  mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
  while IFS=: read -r _ controllers _; do
    place=/sys/fs/cgroup/${controllers#name=}
    case $controllers in
      '') mount --mkdir -t cgroup2 cgroup2 /sys/fs/cgroup/unified ;;
      name=*) mount --mkdir -t cgroup -o "none,$controllers" cgroup "$place" ;;
      *) mount --mkdir -t cgroup -o "$controllers" cgroup "$place" ;;
    esac
  done </proc/self/cgroup
else
  mount -t cgroup2 cgroup2 /sys/fs/cgroup
fi

# The kubelet insists on these values, but they are the whole machine's. It gets files that have them.
mount --bind /proc/sys /proc/sys
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,ro /proc/sys
while read -r key value; do
  echo "$value" >"/run/${key//\//.}"
  mount --bind -o ro "/run/${key//\//.}" "/proc/sys/$key"
done <$top/node/sysctls.txt
# For the volumes of pods. Nothing propagates to the host: `unshare` has made all mounts private.
mount --make-rshared /

# The pods' bridge is the only link. Without a default route, the range of Services needs its own.
ip link set lo up
ip link add pods address 02:00:0a:4d:00:01 type bridge
ip address add 10.77.0.1/24 dev pods
ip link set pods promisc on up
ip route add 10.78.0.0/24 dev pods
echo 1 >/proc/sys/net/ipv4/ip_forward
echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables
