#!/bin/bash
# Becomes the systemd of one machine. machine.ts starts this as process 1 of new namespaces inside the site.
#   boot.sh <folder of this boot> <name> <layers of the root> [<ro or rw> <source> <place in the machine>]...
set -euo pipefail
boot=$1 name=$2 layers=$3
shift 3
[ $$ = 1 ] && [ -d /run/site ]

mkdir "$boot"/{root,upper,work}
mount -t overlay overlay -o "userxattr,lowerdir=$layers,upperdir=$boot/upper,workdir=$boot/work" "$boot/root"
cd "$boot/root"
hostname "$name"

# Root here is root of the real machine to these files, so only the settings of the machine's own network may be written.
mount -t proc proc proc
mount --bind proc/sys/net proc/sys/net
for path in proc/{bus,fs,irq,sysrq-trigger} proc/sys/*; do
  if [ -e "$path" ] && [ "$path" != proc/sys/net ]; then mount --bind -o ro "$path" "$path"; fi
done
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
# These are the real machine's devices. A read-only mount lets them be used, but keeps their owner and mode.
for device in null zero full random urandom tty; do
  touch dev/$device
  mount --bind -o ro /dev/$device dev/$device
done
# Never a device: systemd takes its console away from all other users.
touch dev/console
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=666,mode=620,gid=5 devpts dev/pts
ln -s pts/ptmx dev/ptmx

while (($# > 0)); do
  if [ -d "$2" ]; then mkdir -p ".$3"; else install -D /dev/null ".$3"; fi
  mount --bind -o "$1" "$2" ".$3"
  shift 3
done

# Debian would also start units that set up hardware and the kernel. Only what machine.target names may start.
rm -rf {etc,usr/lib}/systemd/system/*.target.wants usr/lib/systemd/system-generators

pivot_root . mnt
cd /
hash -r
umount --lazy /mnt
mount --make-rshared /
exec env -i container=dstack-test /usr/lib/systemd/systemd --system --unit=machine.target --show-status=false --log-target=journal
