#!/bin/bash
# Makes the root file system of the test machines in <folder>/root: Debian 13 with the engine and the systemd that dstack's
# images install. On the way it keeps a smaller state as a layer for base images. Runs in namespaces of its own.
#   make-root.sh <folder>
set -euo pipefail
folder=$1
root=$folder/root
export DEBIAN_FRONTEND=noninteractive LC_ALL=C

debootstrap --variant=minbase trixie "$root" "${DEBIAN_MIRROR:-http://deb.debian.org/debian}"
mount -t proc proc "$root/proc"
cp /etc/hosts /etc/resolv.conf "$root/etc/"
apt-config dump | grep -i '^Acquire::https\?::Proxy' >"$root/etc/apt/apt.conf.d/90proxy" || true
printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
chmod +x "$root/usr/sbin/policy-rc.d"
echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/unsafe-io"
chroot "$root" apt-get update -q
tar -C "$root" --one-file-system --exclude='./dev/*' --exclude='./usr/share/'{doc,info,locale,man}'/*' \
  --exclude='./var/'{cache/apt,lib/apt/lists}'/*' --exclude=./etc/{hosts,resolv.conf,apt/apt.conf.d/90proxy} \
  -cf "$folder/debian.tar" .

chroot "$root" apt-get install -qy --no-install-recommends \
  libatomic1 systemd dbus docker.io docker-cli docker-buildx docker-compose docker-registry iptables iproute2 dnsmasq-base \
  skopeo busybox-static ca-certificates curl git jq openssl procps python3 python3-cryptography swtpm xxd
chroot "$root" apt-get clean
umount "$root/proc"
: >"$root/etc/resolv.conf"
: >"$root/etc/hosts"
rm "$root/etc/apt/apt.conf.d/90proxy"
