#!/bin/sh
# Has the guest's Compose create the project, and its Docker start the containers with an idle program. The steps are appended.
step() {
	"$@" >/run/said 2>&1 && return
	grep -v -e '^ ' -e level=warning -e '^$' /run/said | tail -n 2
	exit 1
}
start() {
	step docker start $(docker ps --all --format "{{.Names}}" --filter "label=com.docker.compose.service=$1")
}
inspect() {
	for kind in container network volume; do
		docker $kind ls --quiet $([ $kind != container ] || echo --all) | xargs -r docker $kind inspect | tr -d '\n'
		echo
	done >/run/inspected
}
{
	mount --make-rshared /
	mount -t cgroup2 cgroup /sys/fs/cgroup
	mount -t securityfs security /sys/kernel/security
	mkdir -p /dev/pts /dev/shm
	mount -t devpts pts /dev/pts
	modprobe -a tun fuse
	sysctl net.ipv4.ip_nonlocal_bind=1 net.ipv6.ip_nonlocal_bind=1
	for card in eth0 eth1 eth2 eth3; do ip link add $card up type bridge; done
} >/dev/null 2>&1
dockerd >/run/dockerd.log 2>&1 &
until [ -S /run/docker.sock ] && docker version >/dev/null 2>&1; do
	kill -0 $! 2>/dev/null || { tail -n 1 /run/dockerd.log; exit 1; }
	sleep 1
done
cd /srv/compose || exit
