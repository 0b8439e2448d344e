#!/bin/bash
# Unpacks what both virtual machines boot: Debian's kernel to <folder>/vmlinuz, and drivers and tools to <folder>/ramdisk.
source "$(dirname "$0")/build-root.sh"

install_packages openssl socat xz-utils
inside bash -euc '
  cd /usr/src
  apt-get download -q $(apt-cache depends linux-image-amd64 | sed -n "s/ *Depends: //p")
  dpkg-deb -x linux-image-*.deb kernel
  mkdir modules
  number=0
  # Numbered in the order in which they load.
  for name in virtio_mmio nsm vsock vmw_vsock_virtio_transport{_common,} failover net_failover virtio_net; do
    number=$((number + 1))
    xz -dc "$(find kernel -name $name.ko.xz)" >modules/$number-$name.ko
  done
'
cp "$root"/usr/src/kernel/boot/vmlinuz-* "$folder/vmlinuz"
keep_program /usr/bin/curl
keep_program /usr/bin/openssl
keep_program /usr/bin/socat
mkdir "$folder/ramdisk"
mv "$folder"/{bin,lib} "$root/usr/src/modules" "$folder/ramdisk/"
cp "$root/usr/bin/busybox" "$folder/ramdisk/bin/"
chroot "$folder/ramdisk" /bin/busybox --install -s /bin
