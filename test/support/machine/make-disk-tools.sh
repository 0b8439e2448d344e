#!/bin/bash
# Unpacks the programs that upstream's `dstack-cloud` needs, as Debian 13 has them, into <folder>/files. The ones of this
# machine may be too old: mtools 4.0.32 cannot write to the script's FAT32 disk of 8 MiB. Runs in namespaces of its own.
#   make-disk-tools.sh <folder> <folder of make-root.sh>
set -euo pipefail
folder=$1 debian=$2
root=$folder/scratch/root

mkdir "$folder"/{scratch,files}
mount -t tmpfs tmpfs "$folder/scratch"
mkdir "$folder"/scratch/{root,upper,work}
mount -t overlay overlay -o "lowerdir=$debian/root,upperdir=$folder/scratch/upper,workdir=$folder/scratch/work" "$root"
cp /etc/hosts /etc/resolv.conf "$root/etc/"
apt-config dump | grep -i '^Acquire::https\?::Proxy' >"$root/etc/apt/apt.conf.d/90proxy" || true
chroot "$root" sh -c 'cd /tmp && apt-get update -q && apt-get download -q mtools dosfstools gdisk libpopt0'
for package in "$root"/tmp/*.deb; do dpkg-deb --extract "$package" "$folder/files"; done
