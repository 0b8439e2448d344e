#!/busybox sh
# shellcheck shell=sh
# The first process of the firmware suite's guests. It reports what it was given on the second serial port.
/busybox mkdir -p /dev /proc /root /run /sys
/busybox mount -t proc none /proc
mount -t devtmpfs none /dev
mount -t tmpfs none /run
mount -t sysfs none /sys
mount -t securityfs none /sys/kernel/security
insmod /efivarfs.ko
{
  # The firmware writes to this port too, and may not have ended its line.
  echo
  echo "command-line $(cat /proc/cmdline)"
  for file in $(find / -xdev -type f | sort); do echo "file $file"; done
  for table in /sys/firmware/acpi/tables/SSDT*; do grep -qs ADDED "$table" && echo "acpi-table ${table##*/}"; done
  for pcr in 2 4 5 11 12 13; do echo "pcr $pcr $(cat /sys/class/tpm/tpm0/pcr-sha384/$pcr)"; done
  echo "log $(base64 -w0 /sys/kernel/security/tpm0/binary_bios_measurements)"
} >/dev/ttyS1

# As in a dstack guest, systemd starts only on the root file system, and only these four mounts follow it there.
mount -t ext4 -o ro /dev/nvme0n1p2 /root || poweroff -f
for folder in dev proc run sys; do /busybox mount --move /$folder /root/$folder; done
exec /busybox switch_root /root /usr/lib/systemd/systemd
