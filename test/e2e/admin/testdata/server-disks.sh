#!/bin/sh
# server-disks.sh TREE DIR, as root: makes the two disks of a Debian server from a tree of its files.
#
#   DIR/db.raw    /boot, and a physical volume with the root file system
#   DIR/data.raw  a second physical volume of the same group, with /srv
#
# The cards get their names by MAC address, and have fixed addresses. Port 7000 tells a client how the server is.
set -eu
tree=$1
cd "$2"
cp -a "$tree" root
put() { mkdir -p "$(dirname "root$1")" && cat >"root$1"; }

put /etc/fstab <<END
/dev/mapper/db-root /     ext4 errors=remount-ro 0 1
/dev/sda1           /boot ext4 defaults          0 2
/dev/mapper/db-data /srv  ext4 defaults          0 2
END
card() { # NUMBER NAME MAC ADDRESS
	printf '[Match]\nMACAddress=%s\n[Link]\nName=%s\n' "$3" "$2" | put "/etc/systemd/network/1$1-$2.link"
	printf 'auto %s\niface %s inet static\n  address %s/24\n' "$2" "$2" "$4" | put "/etc/network/interfaces.d/$2"
}
card 1 wan0 52:54:00:6b:3c:58 192.0.2.10
card 2 lan0 52:54:00:6b:3c:59 198.51.100.10
printf '[Socket]\nListenStream=7000\nAccept=yes\n' | put /etc/systemd/system/state.socket
put /etc/systemd/system/state@.service <<END
[Service]
StandardOutput=socket
ExecStart=sh -c 'cat /srv/orders /sys/class/dmi/id/product_uuid; nproc; ip -brief link; ip -brief address; systemctl is-system-running --wait'
END
mkdir -p root/etc/systemd/system/sockets.target.wants
ln -s ../state.socket root/etc/systemd/system/sockets.target.wants

boot=0d6c1f3e-52a7-4b19-8e40-7c95b2d3a6f1
put /boot/grub/grub.cfg <<END
set default="0"
menuentry 'Debian GNU/Linux' {
	insmod part_msdos
	insmod ext2
	search --no-floppy --fs-uuid --set=root $boot
	linux /$(basename root/boot/vmlinuz-*) root=/dev/mapper/db-root ro quiet
	initrd /$(basename root/boot/initrd.img-*)
}
END
mv root/boot boot
mkdir root/boot srv
echo "the orders of ten years" >srv/orders

rm -f db.raw data.raw
truncate -s 768M db.raw
truncate -s 64M data.raw
printf 'label: dos\n1M,127M,83,*\n128M,,8e\n' | sfdisk -q db.raw

# The server's own LVM writes the metadata. It sees only these two devices, and needs no device mapper for that.
first=$(losetup -f --show -o 128M db.raw)
trap 'losetup -d $first ${second-}' EXIT
second=$(losetup -f --show data.raw)
unshare -m sh -euc '
	for dir in dev proc sys; do mount --rbind /$dir root/$dir; done
	lvm() { chroot root lvm "$@" -qq --driverloaded n --devices "$first,$second"; }
	first=$1 second=$2
	lvm vgcreate db $first $second
	lvm lvcreate -an -Zn -Wn -n root -L 600M db $first
	lvm lvcreate -an -Zn -Wn -n data -L 48M db $second
' sh "$first" "$second"

# Each volume begins 1 MiB into its physical volume.
mke2fs -q -F -t ext4 -E offset=$((1 << 20)),nodiscard -U $boot -d boot db.raw 127M
mke2fs -q -F -t ext4 -E offset=$((129 << 20)),nodiscard -d root db.raw 600M
mke2fs -q -F -t ext4 -E offset=$((1 << 20)),nodiscard -d srv data.raw 48M
rm -rf --one-file-system root boot srv
