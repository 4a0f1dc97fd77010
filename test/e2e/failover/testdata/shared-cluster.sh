# A cluster of two hosts and a witness, and a VM on the disk of shared-disk.sh, which each
# host reaches by itself. The host of its primary dies, and later comes back.
here=$(dirname "$0")
cd /mnt || exit
ip link add br0 type bridge && ip link set br0 up || exit
touch /dev/san

fail() {
	echo "failed: $*"
	tail -n 15 ./*.log
	exit 1
}

# now: the seconds since boot. Waits count them, because a round of a loop can take long on a busy processor.
now() { cut -d. -f1 /proc/uptime; }

# at TEXT: shows how far the test is
at() { echo "$(cut -d' ' -f1 /proc/uptime): $*"; }

# host N: a network of its own
host() {
	ip netns add "h$1"
	ip link add "v$1" type veth peer name eth0 netns "h$1"
	ip link set "v$1" master br0 up
	ip -n "h$1" addr add "10.9.0.$1/24" dev eth0
	ip -n "h$1" link set eth0 up
	ip -n "h$1" link set lo up
}

# node N DISK: its daemon, which finds the disk at /dev/san
node() {
	ip netns exec "h$1" sh -c "mount --bind $2 /dev/san && exec '$here/tandem' node --user '' --memory 512M --state /mnt/h$1/state --run /mnt/h$1/run" >>"h$1.log" 2>&1 &
}

# on N ARGUMENT…: what its daemon is asked for
on() {
	n=$1
	shift
	ip netns exec "h$n" "$here/tandem" "$@" --run "/mnt/h$n/run"
}

# logged TEXT N: what the daemon of N has written at last. To ask it would take a second of the
# processor that all hosts share.
logged() {
	end=$(($(now) + 200))
	while [ "$(now)" -lt $end ]; do
		grep -q "$1" "h$2.log" && return
		sleep 1
	done
	fail "h$2 never logged $1"
}

# works N: the guest, whose console is h N's, writes on
works() {
	console=h$1/state/console/web.log
	from=$(wc -l <"$console")
	end=$(($(now) + 120))
	while [ "$(now)" -lt $end ]; do
		[ "$(wc -l <"$console")" -gt $((from + 10)) ] && return
		sleep 1
	done
	fail "the guest on h$1 stands still"
}

for n in 1 2 3; do host $n; done
node 1 /dev/sda
node 2 /dev/sdb
logged 'not in a cluster yet' 1
logged 'not in a cluster yet' 2
at "two daemons"
token=$(on 1 cluster init --name h1 --address 10.9.0.1) || fail "no cluster: $token"
at "a cluster"
on 2 cluster join "$token" --name h2 --address 10.9.0.2 || fail "h2 can't join"
at "two members"
ip netns exec h3 "$here/tandem" witness --state h3/state --run h3/run --token "$token" --name w --address 10.9.0.3 >h3.log 2>&1 &
logged '3 of 3 voting etcd members' 1
at "three members"
on 1 create web --firmware "$here/calm-guest" --memory 2M --disk block:/dev/san --ft --start --host h1 --timeout 5s || fail "no VM"
at "a VM"
logged 'protected: the backup on h2' 1
at "protected"
works 1
at "its first host dies"
for pid in $(ip netns pids h1); do kill -9 "$pid"; done
works 2
keys=$(sg_persist --in --read-keys /dev/sdb | grep -o '0x[0-9a-f]*$')
case $keys in
0x????????00000002) echo "epoch 2 alone has the disk" ;;
*) fail "the keys are not that of epoch 2 alone: $keys" ;;
esac
at "the first host is back"
node 1 /dev/sda
logged 'protected: the backup on h1' 2
works 2
# etcd shares one emulated CPU with everything else, so it does not always answer in time.
for _ in $(seq 20); do
	on 2 ft status web | grep "^status *protected" && exit
	sleep 3
done
fail "no protection"
