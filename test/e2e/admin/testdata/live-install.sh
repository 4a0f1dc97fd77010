#!/bin/sh
# The first process of the live disc in TestLiveInstallTrial. It copies the system on the disc to LUKS on
# RAID 1 over two empty disks, installs GRUB with a UEFI boot entry, and reboots.
set -ex
trap 'echo "install: error"; sleep infinity' EXIT
export PATH=/usr/sbin:/usr/bin DM_DISABLE_UDEV=1 MDADM_NO_UDEV=1
modprobe -a efivarfs raid1 dm_crypt vfat
for disk in /dev/vda /dev/vdb; do
	printf 'label: gpt\n,64M,U\n,300M,R\n,,R\n' | sfdisk --quiet $disk
done
mirror() { mdadm --create "$@" --run --level 1 --raid-devices 2 --metadata 1.2 --assume-clean --bitmap none --homehost trial; }
mirror /dev/md0 /dev/vda2 /dev/vdb2
mirror /dev/md1 /dev/vda3 /dev/vdb3
printf 'open sesame' | cryptsetup luksFormat --pbkdf pbkdf2 --pbkdf-force-iterations 1000 /dev/md1 -
printf 'open sesame' | cryptsetup open --key-file - /dev/md1 root
mkfs.vfat /dev/vda1
mkfs.ext4 -q /dev/md0
mkfs.ext4 -q /dev/mapper/root
mount /dev/mapper/root /mnt
mount --mkdir /dev/md0 /mnt/boot

# The checkpoints show how far the copy is, in records of 10 KiB.
tar -c -C / --one-file-system --exclude ./linux --exclude ./initrd --exclude ./efi.img --exclude ./boot/grub/grub.cfg . |
	tar -x -C /mnt --checkpoint=2000 --checkpoint-action='echo=copied %u records'
chmod 755 /mnt /mnt/boot
mount --mkdir /dev/vda1 /mnt/boot/efi
mount -t efivarfs none /sys/firmware/efi/efivars
for dir in dev proc sys run; do mount --rbind /$dir /mnt/$dir; done

uuid() { blkid -o value -s UUID "$1"; }
echo trial >/mnt/etc/hostname
echo "root UUID=$(uuid /dev/md1) none luks" >/mnt/etc/crypttab
printf '%s\n' "/dev/mapper/root / ext4" "UUID=$(uuid /dev/md0) /boot ext4" "UUID=$(uuid /dev/vda1) /boot/efi vfat" >/mnt/etc/fstab
mdadm --detail --scan >/mnt/etc/mdadm/mdadm.conf
echo 'GRUB_CMDLINE_LINUX="console=tty0 console=ttyS0"' >>/mnt/etc/default/grub
chroot /mnt sh -exc 'echo root:trial | chpasswd; update-initramfs -u; grub-install; update-grub'
umount /mnt/boot/efi /mnt/boot
mount -o remount,ro /mnt
sync
echo "install: finished"
reboot -ff
