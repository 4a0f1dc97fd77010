# A protected VM on the disk of shared-disk.sh, which each copy reaches as another host. Its
# guest writes n to sector n, flushes, reads what it wrote before, and says n with a hash of
# all that it has seen; it ends if a write is lost.
here=$(dirname "$0")
cd /mnt && mkdir arbiter || exit

fail() {
	echo "failed: $*"
	tail -n 15 ./*.log ./*.events ./*.console
	exit 1
}

# copy NAME DISK PORT ROLE [FLAG…]: its process is $!
copy() {
	name=$1 disk=$2 port=$3
	shift 3
	"$here/tandem" replica "$@" --name web --elf "$here/guest" --memory 2M --network none --disk "block:$disk" \
		--listen "127.0.0.1:$port" --tls "$here/tls" --arbiter arbiter --confine on --timeout 5s \
		--console "$name.console" --events "$name.events" >"$name.log" 2>&1 &
}

# reaches NAME STATE
reaches() {
	for _ in $(seq 120); do
		grep -q "\"to\":\"$2\"" "$1.events" 2>/dev/null && return
		sleep 1
	done
	fail "$1 is not $2"
}

# works NAME: its guest writes on
works() {
	from=$(wc -l <"$1.console")
	for _ in $(seq 120); do
		[ "$(wc -l <"$1.console")" -gt $((from + 50)) ] && return
		sleep 1
	done
	fail "the guest of $1 stands still"
}

# took NAME EPOCH DISK OLD OLDDISK: nothing is lost that the guest said at the old copy, and
# only the new one's host can write
took() {
	sed '1d;$d' "$4.console" | while read -r n hash _; do # without lines that may be torn
		printf ' %016x %016x\n' "$n" "0x$hash"
	done >said
	last=$(sed '$d' "$4.console" | tail -n 1)
	dd if="$3" bs=64k count=$((${last%% *} / 128 + 1)) iflag=direct 2>/dev/null | od -An -v -tx8 -w512 | cut -c-34 >written
	[ -s said ] || fail "$4 said nothing"
	grep -vxFf written said && fail "the disk has not what the guest of $4 wrote"

	keys=$(sg_persist --in --read-keys "$3" | grep -o '0x[0-9a-f]*$')
	case $keys in
	0x????????0000000$2) ;;
	*) fail "the keys are not that of epoch $2 alone: $keys" ;;
	esac
	write="dd if=/dev/zero bs=512 count=1 seek=130000 oflag=direct"
	$write of="$3" 2>/dev/null || fail "the host of $1 can't write"
	$write of="$5" 2>refused && fail "the host of $4 can write"
	grep 'Invalid exchange' refused || fail "the host of $4 is not refused: $(cat refused)"
	echo "epoch $2: key $keys, $(wc -l <said) writes of $4 are there"
}

copy one /dev/sda 7001 primary
one=$!
copy two /dev/sdb,reads=backup 7002 backup --dial 127.0.0.1:7001
two=$!
reaches one Protected
works one
kill -9 $one
reaches two Live
works two
took two 2 /dev/sdb one /dev/sda

# The lost host comes back as the backup, which now reads the disk itself. Then the primary
# is stopped, and wakes too late.
copy three /dev/sda,reads=backup 7003 backup --dial 127.0.0.1:7002
three=$!
reaches two Protected
works two
kill -STOP $two
reaches three Live
kill -CONT $two
wait $two && fail "the old primary ended as if nothing had been"
works three
took three 3 /dev/sda two /dev/sdb
kill $three
