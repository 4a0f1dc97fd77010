# Runs in a guest, from the folder with its modules: makes one SCSI disk that is reached by
# iSCSI as two hosts, /dev/sda and /dev/sdb.
here=$(dirname "$0")
echo 1 >/proc/sys/kernel/printk
mount -t tmpfs none /mnt
mkdir -p /etc/target/pr
while read -r module; do
	[ -d "/sys/module/$module" ] || busybox insmod "$here/$module.ko" || exit
done <"$here/order"
ip link set lo up

disk=/sys/kernel/config/target/core/fileio_0/disk
name=iqn.2003-01.org.linux-iscsi.tandem:disk
group=/sys/kernel/config/target/iscsi/$name/tpgt_1
mount -t configfs none /sys/kernel/config
mkdir -p $disk $group/lun/lun_0
echo "fd_dev_name=/mnt/disk.raw,fd_dev_size=67108864" >$disk/control
echo 1 >$disk/enable
ln -s $disk $group/lun/lun_0/port
echo 1 >$group/attrib/generate_node_acls
echo 1 >$group/attrib/cache_dynamic_acls
echo 0 >$group/attrib/demo_mode_write_protect
echo 0 >$group/attrib/authentication
for host in 1 2; do
	mkdir $group/np/127.0.0.$host:3260
done
echo 1 >$group/enable
for host in 1 2; do
	iscsistart -i iqn.2003-01.org.linux-iscsi.host:$host -t $name -g 1 -a 127.0.0.$host -p 3260 || exit
done
until [ -b /dev/sda ] && [ -b /dev/sdb ]; do
	sleep 0.1
done
