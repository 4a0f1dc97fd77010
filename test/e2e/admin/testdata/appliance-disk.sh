#!/bin/sh
# appliance-disk.sh TREE DIR DRIVER ROOT, as root: makes DIR/db.vmdk from the tree of a Debian without virtio drivers.
#
# It boots the initrd with DRIVER, and mounts the device ROOT. Its Redis, at 10.77.0.2, flushes every write.
set -eu
tree=$1
cd "$2"
cp -al "$tree" root 2>/dev/null || { rm -rf root && cp -a "$tree" root; }
put() { mkdir -p "$(dirname "root$1")" && rm -f "root$1" && cat >"root$1"; }
wanted() { mkdir -p root/etc/systemd/system/multi-user.target.wants && ln -sf "$1" root/etc/systemd/system/multi-user.target.wants; }

echo "$4 / ext4 errors=remount-ro 0 1" | put /etc/fstab
printf 'linux /%s root=%s ro quiet\ninitrd /boot/initrd.%s\nboot\n' "$(cd root && echo boot/vmlinuz-*)" "$4" "$3" | put /boot/grub/grub.cfg
printf '[Match]\nMACAddress=00:50:56:6b:3c:58\n[Network]\nAddress=10.77.0.2/24\n' | put /etc/systemd/network/lan.network
wanted /usr/lib/systemd/system/systemd-networkd.service
put /etc/redis/redis.conf <<END
protected-mode no
enable-debug-command yes
dir /var/lib/redis
appendonly yes
appendfsync always
END
put /etc/systemd/system/uncache.service <<END
[Service]
ExecStart=sh -c 'while sleep 1; do echo 1 >/proc/sys/vm/drop_caches; done'
END
wanted ../uncache.service

mke2fs -q -F -t ext4 -d root db.raw 1G
qemu-img convert -O vmdk db.raw db.vmdk
rm -rf --one-file-system root db.raw
