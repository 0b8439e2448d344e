#!/bin/bash
# Fills <folder>/registry with stand-ins for Docker Hub's images, since test machines reach no other network. They are
# Debian 13 with the same programs in the same places. Runs in namespaces of its own.
#   make-images.sh <folder> <folder of make-root.sh> <node> <requirements file>
set -euo pipefail
folder=$1 debian=$2 node=$3 requirements=$4
layers=$folder/layers
mkdir -p "$folder"/{registry,root} "$layers"/{node/usr/local/bin,python/{etc,usr,opt/wheels},busybox/{bin,tmp}}

cp "$node" "$layers/node/usr/local/bin/node"
install -D -t "$layers/node/usr/lib" "$debian"/root/usr/lib/*/libatomic.so.1
mkdir -p "$layers/node/home/node"
chown 1000:1000 "$layers/node/home/node"
tar -C "$layers/node" -xf "$debian/debian.tar" ./etc/passwd ./etc/group
echo 'node:x:1000:1000::/home/node:/bin/bash' >>"$layers/node/etc/passwd"
echo 'node:x:1000:' >>"$layers/node/etc/group"

# Debian's Python is too old.
micromamba create -qy --always-copy -p "$layers/python/usr/local" --relocate-prefix /usr/local -c conda-forge python=3.15 pip
rm -r "$layers/python/usr/local"/{conda-meta,include}
printf '[global]\nno-index = true\nfind-links = /opt/wheels\n' >"$layers/python/etc/pip.conf"
pip3 download --quiet --dest "$layers/python/opt/wheels" --python-version 3.15 --only-binary :all: --requirement "$requirements"

cp "$debian/root/usr/bin/busybox" "$layers/busybox/bin/"
chroot "$layers/busybox" /bin/busybox --install -s /bin
chmod 1777 "$layers/busybox/tmp"

for name in node python busybox; do tar -C "$layers/$name" -cf "$layers/$name.tar" .; done
ln "$debian/debian.tar" "$layers/debian.tar"

mount --bind -o ro "$debian/root" "$folder/root"
mount -t proc proc "$folder/root/proc"
for place in run tmp var/tmp var/lib; do mount -t tmpfs tmpfs "$folder/root/$place"; done
mount --bind "$folder" "$folder/root/mnt"
unshare --net chroot "$folder/root" env -i PATH=/usr/bin:/usr/sbin bash -euc '
  ip link set lo up
  echo "{ version: 0.1, storage: { filesystem: { rootdirectory: /mnt/registry } }, http: { addr: \"127.0.0.1:80\" } }" >/run/registry.yaml
  docker-registry serve /run/registry.yaml >/dev/null 2>&1 &
  curl -sf --retry 30 --retry-connrefused --retry-delay 1 http://127.0.0.1/v2/
  cd /mnt/layers
  push() {
    local first=docker://127.0.0.1/library/$2:$3
    skopeo copy --quiet --dest-tls-verify=false --dest-compress-level 1 "tarball:$1" "$first"
    for tag in "${@:4}"; do
      skopeo copy --quiet --{src,dest}-tls-verify=false "$first" "docker://127.0.0.1/library/$2:$tag"
    done
  }
  push busybox.tar busybox latest
  push debian.tar debian 13-slim trixie-slim 13 latest
  push debian.tar:node.tar node 26-slim 26-trixie-slim 26-bookworm-slim 26 latest
  push debian.tar:python.tar python 3.15-slim 3.15-slim-trixie 3.15-slim-bookworm 3.15 3-slim latest
'
rm -r "$layers"
