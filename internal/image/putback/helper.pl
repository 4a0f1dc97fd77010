# SPDX-License-Identifier: Apache-2.0
# Carries out one batch of orders in the guest: see batch.go. It needs only Debian's essential package perl-base.
#
# It runs as root in directories that users can change. So it never follows a symbolic link, and reaches each file through a handle.
use strict;
use Errno;
use Fcntl qw(:DEFAULT :mode :flock);

my ($STAGE, $STAGED, $FORCE) = @ARGV;    # the names of the private directory and of the new file in it; "true" or "false"
my ($O_PATH, $AT_FDCWD, $F_SETLEASE, $STATX_TIMES) = (010000000, -100, 1024, 0xc0);

# The numbers of the system calls that Perl has no functions for, by the machine in its own ELF header.
my %numbers = (3 => [226, 229, 232, 235, 320, 297, 36, 383], 62 => [188, 191, 194, 197, 280, 259, 162, 332]);
$numbers{183} = $numbers{243} = [5, 8, 11, 14, 88, 33, 81, 291];
open(my $perl, "<:raw", "/proc/self/exe") or die "/proc is not mounted\n";
read($perl, my $header, 20);
my ($SETXATTR, $GETXATTR, $LISTXATTR, $REMOVEXATTR, $UTIMENSAT, $MKNODAT, $SYNC, $STATX) =
	@{$numbers{unpack("x18 v", $header)} or die "this architecture is not supported\n"};

my $hopeless;    # the last failure would repeat itself for every file
sub fail { $hopeless = $!{ENOSPC} || $!{EROFS}; die "$_[0]: $!\n" }
sub call { my ($number, @arguments) = @_; syscall($number, @arguments) >= 0 }
sub path { "/proc/self/fd/" . fileno($_[0]) }
sub handle { sysopen(my $handle, $_[0], $_[1] | O_NOFOLLOW, 0600) or fail("open"); $handle }

# enter changes to the directory of a path, and returns the last name.
sub enter {
	my @names = grep { length } split(m{/}, $_[0]);
	my $last = pop(@names) // ".";
	chdir(handle($_, O_RDONLY | O_DIRECTORY)) or fail("enter its directory") for "/", @names;
	return $last;
}

sub find { lstat($_[0]) ? handle($_[0], $O_PATH) : undef }

# facts returns all that seenAs may say of a file. Linux before 4.11 has no statx, which leaves the nanoseconds undefined.
sub facts {
	my $file = shift or return "absent";
	my ($path, $statx, @stat) = (path($file), "\0" x 256, stat($file));
	my ($changed, $modified) = syscall($STATX, $AT_FDCWD, $path, 0, $STATX_TIMES, $statx) < 0 ? () : unpack("x104 L x12 L", $statx);
	return (@stat[1, 7, 9], $modified, $stat[10], $changed);
}

# expect returns a handle for a name, if that is still as the archive has seen it last.
sub expect {
	my ($file, @seen) = (find($_[0]), split(" ", $_[1]));
	my @now = facts($file);
	my $differs = grep { defined $now[$_] && $now[$_] ne $seen[$_] } 0 .. $#seen;
	$differs ||= $file && -f $file && @seen == 1;    # it has the inode of something that was no regular file
	!$differs or $_[1] eq "any" or die "it has just changed, or is on a file system that is not in /etc/fstab\n";
	return $file;
}

sub names { opendir(my $dir, $_[0]) or return; grep { /^\d+$/ } readdir($dir) }

# writers returns a process for each file that one has open for writing, by device and inode.
sub writers {
	my %found;
	for my $pid (names("/proc")) {
		my $program = readlink("/proc/$pid/exe") =~ s{.*/|\n}{}gsr;
		(lstat)[2] & S_IWUSR and $found{join(" ", (stat)[0, 1])} //= "$program, process $pid" for map { "/proc/$pid/fd/$_" } names("/proc/$pid/fd");
	}
	return \%found;
}

# in_use says who writes to a file, if anybody does. Linux then refuses a lease, also for a mapping, a loop device or an NFS client.
my $writers;
sub in_use {
	my ($file, $reader) = @_;
	$file && -f $file or return "";
	return "" if sysopen($reader, path($file), O_RDONLY | O_NONBLOCK) && fcntl($reader, $F_SETLEASE, F_RDLCK);
	my $refused = $!{EAGAIN};    # otherwise there are no leases here
	my $who = ($writers //= writers())->{join(" ", (stat $file)[0, 1])};
	return $who ? "it is open for writing ($who)\n" : $refused ? "it is open for writing\n" : "";
}

# expendable is expect for a file that is about to lose its name.
sub expendable {
	my $file = find($_[0]);
	my $why = in_use($file) or return expect(@_);
	$FORCE eq "true" or die $why;
	return (stat $file)[1] eq (split(" ", $_[1]))[0] ? $file : expect(@_);
}

my $stage;
sub staged {
	$stage = handle($STAGE, O_RDONLY | O_DIRECTORY);
	my @stat = stat($stage);
	$stat[4] == $> && !($stat[2] & 022) or die "$STAGE is open to other users: remove it\n";
	return path($stage) . "/$STAGED";
}

sub discard {
	lstat($STAGE) or return;
	staged();
	opendir(my $names, path($stage)) or fail("read $STAGE");
	unlink($_) or rmdir($_) for map { path($stage) . "/$_" } readdir($names);
	rmdir($STAGE) or fail("remove $STAGE");
}

sub begin { discard(); mkdir($STAGE, 0700) or fail("create it"); staged() }

my $buffer = "\0" x 65536;
sub answer { my ($number, @arguments) = @_; my $n = syscall($number, @arguments, $buffer, 65536); substr($buffer, 0, $n < 0 ? 0 : $n) }
sub xattrs { my $path = shift; map { $_, answer($GETXATTR, $path, $_) } grep { !/^trusted\.SGI_ACL/ } split(/\0/, answer($LISTXATTR, $path)) }
sub date { call($UTIMENSAT, $AT_FDCWD, $_[0], pack("l!4", split(" ", $_[1])), 0) or fail("set its time") }

# The owner comes first, because changing that clears set-uid bits and capabilities.
sub set_rights {
	my ($path, $mode, $uid, $gid, %wanted) = @_;
	chown($uid, $gid, $path) or fail("set its owner");
	my %has = xattrs($path);
	exists $wanted{$_} or call($REMOVEXATTR, $path, $_) for keys %has;    # the comparison finds one that stays
	call($SETXATTR, $path, $_, $wanted{$_}, length $wanted{$_}, 0) or fail("set an attribute") for sort keys %wanted;
	S_ISLNK($mode) or chmod($mode & 07777, $path) or fail("set its mode");
}

sub remove {
	my ($name, $file) = @_;
	(-d $file ? rmdir($name) : unlink($name)) or fail($!{ENOTEMPTY} ? "it holds files that were added since" : "remove it");
}

sub replace {
	my ($name, $seen) = @_;
	my ($old, $new) = (expendable($name, $seen), staged());
	lstat($new) or fail("find its new version");
	remove($name, $old) if $old && (-d _ || -d $old);
	rename($new, $name) or fail("replace it");
	discard();
}

my %orders = (
	sync    => sub { call($SYNC) },
	expect  => \&expect,
	unused  => sub { my $why = in_use(find($_[0])); die $why if $why },
	discard => \&discard,
	remove  => sub { remove($_[0], expendable(@_)) },
	date    => sub { my $dir = handle($_[0], $O_PATH | O_DIRECTORY); date(path($dir), $_[1]) },
	create  => sub {
		my (undef, $mode, $size, $target, $device) = @_;
		my $new = begin();
		(   S_ISREG($mode) ? truncate(handle($new, O_WRONLY | O_CREAT | O_EXCL), $size)
		  : S_ISDIR($mode) ? mkdir($new)
		  : S_ISLNK($mode) ? symlink($target, $new)
		  :                  call($MKNODAT, $AT_FDCWD, $new, $mode + 0, $device + 0)
		) or fail("create it");
	},
	write => sub {
		my (undef, $offset, $data) = @_;
		my $file = handle(staged(), O_WRONLY | O_SYNC);
		sysseek($file, $offset, 0) or fail("write it");
		substr($data, 0, syswrite($file, $data) || fail("write it"), "") while length $data;
	},
	commit => sub {
		my ($name, $seen, $times, @rights) = @_;
		my $file = handle(staged(), $O_PATH);
		set_rights(path($file), @rights);
		date(path($file), $times);
		replace($name, $seen);
	},
	link => sub {
		my ($name, $seen, $first) = @_;
		my $here = handle(".", O_RDONLY);
		my ($last, $there) = (enter($first), handle(".", O_RDONLY));
		chdir($here) && link(path($there) . "/$last", begin()) or fail("link it");
		replace($name, $seen);
	},
	update => sub {
		my ($name, $seen, $times, @rights) = @_;
		my $file = expect($name, $seen);
		my @before = ((stat $file)[2, 4, 5], xattrs(path($file)));
		return if eval { set_rights(path($file), @rights); date(path($file), $times) };
		my $why = $@;
		set_rights(path($file), @before);
		die $why;
	},
);

$> == 0 or die "this needs root in the guest\n";
$SIG{$_} = "IGNORE" for qw(HUP PIPE IO);
flock($perl, LOCK_EX);    # the last batch of an interrupted run may still be at work
binmode(STDIN);
my @batch = unpack("(N/a)*", do { local $/; <STDIN> });
pop(@batch) eq "end" or die "the orders are incomplete\n";
my %failed;
for my $number (0 .. $#batch) {
	my ($order, $path, @arguments) = unpack("(N/a)*", $batch[$number]);
	next if $failed{$path} or eval { $orders{$order}->(enter($path), @arguments); 1 };
	my ($why, $stop) = ($@, $hopeless);
	$failed{$path} = 1;
	eval { discard() };
	print "failed $number $why";
	exit 3 if $stop;
}
print "done\n";
