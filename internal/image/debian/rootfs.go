// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"archive/tar"
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/txtar"

	"tandem/internal/image"
	"tandem/internal/image/deb"
	"tandem/internal/image/ext4"
)

var (
	//go:embed files/tandem-init
	guestInit []byte
	//go:embed files/udhcpc
	UdhcpcScript []byte
	//go:embed files/network
	networkScript string
	//go:embed files/button
	buttonScript string
	//go:embed files/first
	firstScript string
	//go:embed files/redis
	redisService string
	//go:embed files/redis-ready
	redisReady string
	//go:embed files/postgresql
	postgresService string
	//go:embed files/postgresql-ready
	postgresReady string
	//go:embed files/ssh
	sshService string
	//go:embed files/guest-agent
	agentService string
	//go:embed files/freeze-hook
	freezeHook string
)

// excluded are the files that a small guest does without; dpkg in the guest is
// told the same (path-exclude), later filters overriding earlier ones.
var excluded = []struct {
	keep   bool
	prefix string
	suffix string
}{
	{false, "usr/share/doc/", ""},
	{true, "usr/share/doc/", "/copyright"},
	{false, "usr/share/man/", ""},
	{false, "usr/share/info/", ""},
	{false, "usr/share/lintian/", ""},
	{false, "usr/share/locale/", ""},
	{true, "usr/share/locale/locale.alias", ""},
}

// merged are the directories that Debian 13 keeps in /usr only.
var merged = []string{"bin", "sbin", "lib"}

// moved are directories that base-files ships, and its script replaces by links.
var moved = []struct{ from, to string }{{"var/run", "/run"}, {"var/lock", "/run/lock"}}

// copies are files that a package's script would put in place from a master.
var copies = []struct{ from, to string }{
	{"/usr/share/base-files/profile", "/etc/profile"},
	{"/usr/share/base-files/dot.profile", "/root/.profile"},
	{"/usr/share/base-files/dot.bashrc", "/root/.bashrc"},
	{"/usr/share/base-files/motd", "/etc/motd"},
	{"/usr/share/libc-bin/nsswitch.conf", "/etc/nsswitch.conf"},
}

// links are symbolic links that scripts would make: the target must be there.
var links = []struct{ needs, name, target string }{
	{"/usr/bin/mawk", "/etc/alternatives/awk", "/usr/bin/mawk"},
	{"/usr/bin/mawk", "/usr/bin/awk", "/etc/alternatives/awk"},
	{"/etc/dpkg/origins/debian", "/etc/dpkg/origins/default", "debian"},
}

// accounts are users that a package's script would make, with their directories, of
// which the first is their home.
var accounts = []struct {
	pkg, user, shell string
	dirs             []ownedDir
}{
	{"redis-tools", "redis", noLogin, []ownedDir{{"/var/lib/redis", 0o750, "redis"}, {"/var/log/redis", 0o2750, "adm"}, {"/etc/redis", 0o2770, "redis"}}},
	{"valkey-tools", "valkey", noLogin, []ownedDir{{"/var/lib/valkey", 0o750, "valkey"}, {"/var/log/valkey", 0o2750, "adm"}, {"/etc/valkey", 0o2770, "valkey"}}},
	{"postgresql-common", "postgres", "/bin/sh", []ownedDir{{"/var/lib/postgresql", 0o755, "postgres"}, {"/var/log/postgresql", 0o2775, "postgres"}}},
}

const noLogin = "/usr/sbin/nologin"

type ownedDir struct {
	name  string
	mode  uint16
	group string
}

// services are what the guest's init keeps running if the package is there, and
// how it asks whether they answer. It passes over the scripts that their packages have for that.
var services = []struct {
	pkg, name  string
	unit       string // its name under systemd; empty if the package's own unit is used
	run, ready *string
}{
	{"redis-server", "redis", "redis-server", &redisService, &redisReady},
	{"valkey-server", "valkey", "valkey-server", &redisService, &redisReady},
	{"postgresql-common", "postgresql", "postgresql", &postgresService, &postgresReady},
	{sshServer, "ssh", "dropbear", &sshService, nil},
	{"qemu-guest-agent", "guest-agent", "", &agentService, nil},
}

// applets are commands that busybox stands in for, last in the shell's PATH.
var applets = []string{
	"awk", "clear", "cmp", "diff", "find", "free", "grep", "gunzip", "gzip", "halt", "hexdump", "hostname",
	"ifconfig", "ip", "kill", "killall", "less", "lsmod", "more", "mount", "nc", "netstat", "nslookup", "pidof",
	"ping", "poweroff", "ps", "reboot", "route", "sed", "telnet", "top", "traceroute", "udhcpc", "umount",
	"uptime", "vi", "watch", "wget", "which", "xargs",
}

// Rootfs fills the root file system of a guest. The first error stays and makes
// later calls do nothing, so that a list of files reads as a list.
type Rootfs struct {
	Fs     *ext4.FS
	arch   image.Arch
	docs   bool
	Time   time.Time
	status bytes.Buffer // dpkg's
	have   map[string]bool
	Err    error

	settle  bool // what needs no script counts as installed, so that dpkg --configure leaves it
	scripts packageScripts
}

func newRootfs(fs *ext4.FS, docs bool, now time.Time) *Rootfs {
	r := &Rootfs{Fs: fs, docs: docs, Time: now, have: map[string]bool{}}
	for _, d := range merged {
		r.Dir("/usr/"+d, 0o755)
		r.link("/"+d, "usr/"+d)
	}
	for _, d := range moved {
		r.Dir(d.to, 0o755)
		r.link("/"+d.from, d.to)
	}
	if !docs {
		// Alternatives, such as java, bring links to manual pages, and fail without a directory for them.
		for section := 1; section <= 8; section++ {
			r.Dir(fmt.Sprintf("/usr/share/man/man%d", section), 0o755)
		}
	}
	return r
}

func (r *Rootfs) attr(mode uint16) ext4.Attr { return ext4.Attr{Mode: mode, Time: r.Time} }

func (r *Rootfs) do(err error) {
	if r.Err == nil {
		r.Err = err
	}
}

func (r *Rootfs) Dir(name string, mode uint16) {
	if r.Err == nil {
		r.do(r.Fs.Mkdir(name, r.attr(mode)))
	}
}

func (r *Rootfs) link(name, target string) {
	if r.Err == nil {
		r.do(r.Fs.Symlink(name, target, r.attr(0o777)))
	}
}

func (r *Rootfs) File(name string, mode uint16, content string) {
	if r.Err == nil {
		r.do(r.Fs.Create(name, r.attr(mode), int64(len(content)), strings.NewReader(content)))
	}
}

// Extract writes the files of a txtar archive. Scripts become executable.
func (r *Rootfs) Extract(archive string) {
	for _, f := range txtar.Parse([]byte(archive)).Files {
		mode := uint16(0o644)
		if bytes.HasPrefix(f.Data, []byte("#!")) {
			mode = 0o755
		}
		r.File(f.Name, mode, string(f.Data))
	}
}

func (r *Rootfs) Exists(name string) bool {
	_, _, err := r.Fs.Stat(name)
	return err == nil
}

// install unpacks one package: its files and its entry in dpkg's database.
func (r *Rootfs) install(p *deb.Package, control map[string][]byte, data io.Reader) error {
	var list strings.Builder
	sums := conffileSums(control)
	err := deb.Entries(data, func(e deb.Entry, body io.Reader) error {
		if e.Name == "" {
			list.WriteString("/.\n")
			return nil
		}
		fmt.Fprintln(&list, "/"+e.Name)
		if !r.docs && isExcluded(e.Name) {
			return nil
		}
		return r.entry(e, sums.watch(e.Name, body))
	})
	if err != nil {
		return err
	}
	r.have[p.Name] = true
	r.database(p, control, list.String(), sums)
	return r.Err
}

func isExcluded(name string) bool {
	out := false
	for _, x := range excluded {
		if strings.HasPrefix(name, x.prefix) && strings.HasSuffix(name, x.suffix) {
			out = !x.keep
		}
	}
	return out
}

func (r *Rootfs) entry(e deb.Entry, body io.Reader) error {
	if e.Typeflag == tar.TypeSymlink && slices.Contains(merged, e.Name) && e.Linkname == "usr/"+e.Name {
		return nil // is there
	}
	for _, d := range moved {
		if e.Typeflag == tar.TypeDir && e.Name == d.from {
			return nil
		}
	}
	return r.Plain(e, body)
}

// Plain makes what an entry says. Like Docker, it skips the extended attributes that ext4 can't hold, such as those of macOS.
func (r *Rootfs) Plain(e deb.Entry, body io.Reader) error {
	if err := r.Fs.Extract(e.Header, body); !errors.Is(err, ext4.ErrXattr) {
		return err
	}
	return nil
}

// finish adds what makes a guest of the packages.
func (r *Rootfs) finish(o *Options) error {
	r.system()
	return r.personal(o)
}

// personal gives the guest its name, its people and its init.
func (r *Rootfs) personal(o *Options) error {
	r.identity(o.Hostname)
	r.sources(o)
	r.systemd(o)
	r.users(o)
	if o.Server {
		r.server(o)
	} else {
		r.init()
		r.redis(o)
	}
	r.agent()
	return r.Err
}

// system does what the packages' scripts would have done, as far as a guest can't do without it.
func (r *Rootfs) system() {
	for _, d := range []string{"/dev", "/proc", "/sys", "/run", "/mnt", "/media", "/srv", "/opt", "/home", "/boot",
		"/etc/opt", "/var/opt", "/var/lib", "/var/log/tandem", "/var/cache", "/var/spool", "/var/backups",
		"/usr/local/bin", "/usr/local/sbin", "/usr/local/lib", "/usr/local/share", "/etc/tandem/services", "/etc/tandem/ready"} {
		if !r.Exists(d) {
			r.Dir(d, 0o755)
		}
	}
	r.Dir("/tmp", 0o1777)
	r.Dir("/var/tmp", 0o1777)
	r.Dir("/root", 0o700)
	for _, c := range copies {
		if r.Exists(c.from) && !r.Exists(c.to) {
			b, err := r.Fs.ReadFile(c.from)
			r.do(err)
			r.File(c.to, 0o644, string(b))
		}
	}
	for _, l := range links {
		if r.Exists(l.needs) && !r.Exists(l.name) {
			r.link(l.name, l.target)
		}
	}
	r.systemUsers()
	r.dpkg()
}

func (r *Rootfs) identity(hostname string) {
	r.File("/etc/hostname", 0o644, hostname+"\n")
	r.File("/etc/hosts", 0o644, "127.0.0.1 localhost\n127.0.1.1 "+hostname+"\n::1 localhost ip6-localhost ip6-loopback\n")
	if r.have["systemd-resolved"] {
		r.link("/etc/resolv.conf", "../run/systemd/resolve/stub-resolv.conf")
	} else {
		r.File("/etc/resolv.conf", 0o644, "")
	}
	r.File("/etc/fstab", 0o644, "/dev/vda / ext4 defaults 0 1\n")
	if !r.Exists("/etc/nsswitch.conf") {
		r.File("/etc/nsswitch.conf", 0o644, "passwd: files\ngroup: files\nshadow: files\nhosts: files dns\n")
	}
}

// sources tells apt of the mirror that the image came from.
func (r *Rootfs) sources(o *Options) {
	const file = "/etc/apt/sources.list.d/debian.sources"
	if o.from == "" || !r.have["apt"] || r.Exists(file) {
		return
	}
	const stanza = "Types: deb\nURIs: %s\nSuites: %s\nComponents: main\nSigned-By: /usr/share/keyrings/debian-archive-keyring.gpg\n"
	r.File(file, 0o644, fmt.Sprintf(stanza, withoutLogin(o.from), o.Suite))
	if o.securityFrom != "" {
		r.Add(file, 0o644, fmt.Sprintf("\n"+stanza, withoutLogin(o.securityFrom), o.Suite+securitySuffix))
	}
}

func (r *Rootfs) init() {
	r.File("/usr/sbin/tandem-init", 0o755, WithShared(string(guestInit)))
	r.File("/usr/lib/tandem/udhcpc", 0o755, string(UdhcpcScript))
	if !r.Exists("/usr/sbin/init") {
		r.link("/usr/sbin/init", "tandem-init")
	}
	// Last, so that a package's own program comes first. Without a pager psql, for one, shows nothing on a terminal of unknown size.
	r.File("/etc/profile.d/tandem.sh", 0o644, "PATH=$PATH:/usr/lib/tandem/bin\ncommand -v pager >/dev/null || export PAGER=more\n")
	for _, a := range applets {
		r.link("/usr/lib/tandem/bin/"+a, "/usr/bin/busybox")
		if !r.Exists("/usr/bin/"+a) && !r.Exists("/usr/sbin/"+a) { // a command by ssh reads no profile
			r.link("/usr/bin/"+a, "busybox")
		}
	}
	for _, s := range services {
		if r.have[s.pkg] {
			r.File("/etc/tandem/services/"+s.name, 0o755, strings.ReplaceAll(*s.run, "@NAME@", s.name))
			if s.ready != nil {
				r.File("/etc/tandem/ready/"+s.name, 0o755, *s.ready)
			}
		}
	}
	if r.have["apt"] {
		r.File("/etc/kernel/postinst.d/zz-tandem", 0o755, "#!/bin/sh\necho 'tandem: this guest boots the kernel of its image, and not this one: see tandem image pin --help' >&2\n")
	}
}

func (r *Rootfs) agent() {
	if r.have["qemu-guest-agent"] { // in its configuration, because udev may start the agent with the package's own unit
		r.File("/etc/tandem/freeze-hook", 0o755, freezeHook)
		r.File("/etc/qemu/qemu-ga.conf", 0o644, "[general]\nfsfreeze-hook=/etc/tandem/freeze-hook\n")
	}
}

// WithShared puts the functions that all inits share into one.
func WithShared(script string) string {
	return strings.NewReplacer("@NETWORK@\n", networkScript, "@BUTTON@\n", buttonScript, "@FIRST@\n", firstScript).Replace(script)
}

// systemUsers makes the account files from base-passwd's masters, as update-passwd
// does, and the users that packages need.
func (r *Rootfs) systemUsers() {
	passwd := r.master("passwd", "root:*:0:0:root:/root:/bin/sh\n")
	group := r.master("group", "root:*:0:\nadm:*:4:\ntty:*:5:\n")
	if !r.Exists("/usr/bin/bash") {
		passwd = strings.ReplaceAll(passwd, ":/bin/bash\n", ":/bin/sh\n")
	}
	for _, a := range accounts {
		if !r.have[a.pkg] {
			continue
		}
		uid := freeID(passwd, group)
		passwd += fmt.Sprintf("%s:*:%d:%d::%s:%s\n", a.user, uid, uid, a.dirs[0].name, a.shell)
		group += fmt.Sprintf("%s:*:%d:\n", a.user, uid)
		for _, d := range a.dirs {
			at := r.attr(d.mode)
			at.UID, at.GID = uint32(uid), groupID(group, d.group)
			r.do(r.Fs.Mkdir(d.name, at))
		}
	}
	r.enter(passwd, group)
}

// enter adds lines to the account files, with passwords that nobody knows.
func (r *Rootfs) enter(passwd, group string) {
	r.Add("/etc/passwd", 0o644, strings.ReplaceAll(passwd, ":*:", ":x:"))
	r.Add("/etc/group", 0o644, strings.ReplaceAll(group, ":*:", ":x:"))
	gid := groupID(r.Text("/etc/group"), "shadow")
	r.secret("/etc/shadow", passwd, fmt.Sprintf(":*:%d:0:99999:7:::\n", r.Time.Unix()/86400), gid)
	r.secret("/etc/gshadow", group, ":*::\n", gid)
}

// Text is what a file holds; one that is missing holds nothing.
func (r *Rootfs) Text(name string) string {
	b, err := r.Fs.ReadFile(name)
	if err != nil && !errors.Is(err, ext4.ErrNotExist) {
		r.do(err)
	}
	return string(b)
}

// Add writes to the end of a file.
func (r *Rootfs) Add(name string, mode uint16, text string) { r.File(name, mode, r.Text(name)+text) }

func (r *Rootfs) master(name, fallback string) string {
	b, err := r.Fs.ReadFile("/usr/share/base-passwd/" + name + ".master")
	if err != nil {
		if !errors.Is(err, ext4.ErrNotExist) {
			r.do(err)
		}
		return fallback
	}
	return string(b)
}

func (r *Rootfs) secret(file, names, rest string, gid uint32) {
	var out strings.Builder
	for line := range strings.Lines(names) {
		name, _, _ := strings.Cut(line, ":")
		out.WriteString(name + rest)
	}
	r.Add(file, 0o640, out.String())
	at := r.attr(0o640)
	at.GID = gid
	r.do(r.Fs.SetAttr(file, at))
}

func groupID(group, name string) uint32 {
	for line := range strings.Lines(group) {
		if f := strings.Split(line, ":"); len(f) >= 3 && f[0] == name {
			n, _ := strconv.ParseUint(f[2], 10, 32)
			return uint32(n)
		}
	}
	return 0
}

// freeID is the first number for a system user and group (adduser.conf(5)).
func freeID(passwd, group string) int {
	taken := map[string]bool{}
	for line := range strings.Lines(passwd + group) {
		if f := strings.Split(line, ":"); len(f) >= 3 {
			taken[f[2]] = true
		}
	}
	id := 100
	for taken[strconv.Itoa(id)] {
		id++
	}
	return id
}

// dpkg writes the database's other files and tells dpkg what was left out.
func (r *Rootfs) dpkg() {
	r.File("/var/lib/dpkg/status", 0o644, r.status.String())
	r.File("/var/lib/dpkg/available", 0o644, "")
	r.File("/var/lib/dpkg/diversions", 0o644, "")
	r.File("/var/lib/dpkg/statoverride", 0o644, "")
	r.File("/var/lib/dpkg/info/format", 0o644, "1\n")
	for _, d := range []string{"updates", "triggers", "alternatives", "parts"} {
		r.Dir("/var/lib/dpkg/"+d, 0o755)
	}
	if r.docs {
		return
	}
	var cfg strings.Builder
	for _, x := range excluded {
		verb := "path-exclude"
		if x.keep {
			verb = "path-include"
		}
		pattern := "/" + x.prefix + "*" + x.suffix
		if !strings.HasSuffix(x.prefix, "/") {
			pattern = "/" + x.prefix
		}
		fmt.Fprintf(&cfg, "%s=%s\n", verb, pattern)
	}
	r.File("/etc/dpkg/dpkg.cfg.d/tandem", 0o644, cfg.String())
}

// dpkgName is what dpkg's database calls a package.
func dpkgName(p *deb.Package) string {
	if p.MultiArch == "same" {
		return p.Name + ":" + p.Architecture
	}
	return p.Name
}

// database records a package as unpacked, which is the truth: its scripts did
// not run. `dpkg --configure -a` in the guest finishes it.
func (r *Rootfs) database(p *deb.Package, control map[string][]byte, list string, sums *sums) {
	base := path.Join("/var/lib/dpkg/info", dpkgName(p))
	r.scripts.unpacked = append(r.scripts.unpacked, strings.Split(list, "\n")...)
	r.File(base+".list", 0o644, list)
	for _, file := range slices.Sorted(maps.Keys(control)) {
		mode := uint16(0o644)
		if slices.Contains([]string{"preinst", "postinst", "prerm", "postrm", "config"}, file) {
			mode = 0o755
		}
		if file != "control" && file != "md5sums.sig" {
			r.File(base+"."+file, mode, string(control[file]))
		}
	}
	r.scripts.note(p.Name, path.Base(base), control)
	stanza := strings.Trim(string(control["control"]), "\n")
	first, rest, _ := strings.Cut(stanza, "\n")
	state := "unpacked"
	if r.settle && isSettled(p.Name, control) && !slices.Contains(helpers, p.Name) {
		state = "installed"
	}
	fmt.Fprintf(&r.status, "%s\nStatus: install ok %s\n%s\n%s\n", first, state, rest, sums.field())
}
