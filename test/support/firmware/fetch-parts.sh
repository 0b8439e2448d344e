#!/bin/bash
# Unpacks the Debian packages that the firmware suite boots into the empty folder $1. It installs nothing.
set -euo pipefail
cd "$1"

mkdir -p apt/{lists/partial,cache/archives/partial,none}
for release in bookworm trixie forky; do
  echo "deb [arch=amd64 target=Packages signed-by=/usr/share/keyrings/debian-archive-keyring.gpg]" \
    "http://deb.debian.org/debian $release main"
done >apt/sources.list
private=(-q -o "Dir::Etc::SourceList=$PWD/apt/sources.list" -o "Dir::Etc::SourceParts=$PWD/apt/none"
  -o "Dir::State=$PWD/apt" -o "Dir::Cache=$PWD/apt/cache" -o Dir::State::status=/dev/null
  -o APT::Architecture=amd64 -o "APT::Sandbox::User=$(id -un)")
apt-get "${private[@]}" update --error-on=any

# unpack <folder> <release> <package>...
unpack() {
  local folder=$1 release=$2
  shift 2
  apt-get "${private[@]}" download "${@/%//$release}"
  for archive in *.deb; do
    dpkg-deb --extract "$archive" "$folder"
    dpkg-deb --show "$archive" >>versions.txt
    rm "$archive"
  done
}

kernel=$(apt-cache "${private[@]}" depends linux-image-cloud-amd64/trixie | sed -n 's/.*Depends: \(linux-image-.*\)/\1/p')
unpack debian-12 bookworm systemd-boot-efi
unpack debian-13 trixie systemd-boot-efi systemd-ukify python3-pefile ovmf busybox-static
unpack debian-14 forky systemd-boot-efi
unpack linux trixie "$kernel"
mv linux/boot/vmlinuz-* kernel
xz --decompress --stdout linux/usr/lib/modules/*/kernel/fs/efivarfs/efivarfs.ko.xz >efivarfs.ko

# systemd with its libraries, and without Debian's units.
unpack root trixie systemd libsystemd-shared libc6 libacl1 libapparmor1 libaudit1 libblkid1 libcap2 libcap-ng0 libcrypt1 \
  libmount1 libpam0g libpcre2-8-0 libseccomp2 libselinux1 libssl3t64 libzstd1 zlib1g busybox-static
rm -r root/usr/share root/usr/lib/systemd/system/* root/usr/lib/x86_64-linux-gnu/gconv
find root/usr/lib/systemd/system-generators -mindepth 1 ! -name systemd-run-generator ! -name systemd-debug-generator -delete
mkdir -p root/{dev,proc,run,sys,tmp}
ln -s usr/lib usr/lib64 root/
touch root/etc/machine-id root/etc/os-release

rm -r apt linux
