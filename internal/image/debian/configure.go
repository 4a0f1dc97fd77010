// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"tandem/internal/image"
	"tandem/internal/image/deb"
	"tandem/internal/image/ext4"
	"tandem/internal/image/internal/fileio"
	"tandem/internal/image/tree"
)

// Packages have scripts, programs of the guest's CPU, which make users, alternatives,
// certificates. An image that has such packages is configured once, while it is built:
//
//	packages ──► a disk ──► a VM runs dpkg --configure -a ──► tree.tar.zst in the cache
//	                                                            │ with name, users and keys
//	                                                            └──► disk.raw
//
// The tree is that of all images of the same packages, unless it may hold a secret (secrets.go). A guest's identity is
// taken out of it and made at the first start (files/first).

// Job is work for a guest: a kernel that starts, does something to the disk and ends.
type Job struct {
	Arch           image.Arch
	Kernel, Initrd []byte
	Append         string // kernel command line
	Disk           Disk   // /dev/vda
	Size           int64  // of the disk, in bytes
	CPUs           int    // at least one is given
	Date           time.Time
	Console        io.Writer
}

// Disk is what a Job's guest reads and writes.
type Disk interface {
	io.ReaderAt
	io.WriterAt
}

// Machine does a Job and returns the guest's exit code. It may be called for two jobs at a time, and gives each one fresh entropy.
type Machine func(ctx context.Context, j Job) (code int, err error)

var (
	//go:embed files/configure
	configureScript string
	//go:embed files/divert
	divertScript string
	//go:embed files/mkinitramfs
	initramfsScript string
)

// settled are packages whose scripts need not run: in a new image they do nothing, or what
// rootfs.system does too.
var settled = []string{
	"adduser", "base-files", "base-passwd", "bash", "dash", "debconf", "debianutils", "dpkg", "gzip", "init-system-helpers", "libc-bin", "libc6",
	"libgssapi-krb5-2", "libpam-modules", "libpam-modules-bin", "libpam0g", "libreadline8t64", "libselinux1", "login.defs", "mawk", "openssh-client", "passwd",
	"readline-common", "redis-server", "redis-tools", "rsync", "tar", "util-linux", "valkey-server", "valkey-tools",
}

// helpers are settled too, but where scripts run at all they call what these make.
var helpers = []string{"debianutils", "mawk"}

const (
	configureDir = "/.configure" // on the disk while it is configured
	treeKind     = "tree3"       // changes with what is kept of a configured disk
	workSize     = 16 << 30      // of that disk, which is sparse
	maxFile      = 2 << 30
)

// unsettled reports whether scripts of the packages must run.
func (b *Builder) unsettled() bool {
	return slices.ContainsFunc(b.Packages, func(p *deb.Package) bool { return !isSettled(p.Name, b.sources[p].control) })
}

func isSettled(name string, control map[string][]byte) bool {
	return control["postinst"] == nil && control["preinst"] == nil || slices.Contains(settled, name)
}

// configure makes the tree of the configured packages, or finds it in the cache.
func (b *Builder) configure(ctx context.Context) error {
	if b.Opt.Machine == nil || !b.Opt.Essential && !b.unsettled() {
		return nil
	}
	if !b.Opt.Essential { // scripts may count on these without saying so (Debian Policy 3.8)
		b.Opt.Essential = true
		if err := errors.Join(b.choose(), b.Fetch(ctx)); err != nil {
			return err
		}
	}
	if b.below != nil {
		b.below.sources, b.below.starts = b.sources, b.starts
		if err := b.below.configure(ctx); err != nil {
			return err
		}
	}
	b.setup = b.treeKey()
	if err := b.findTree(ctx); err != nil {
		return fmt.Errorf("configure the packages: %w", err)
	}
	return nil
}

// treeKey is a hash of all that the tree is made of.
func (b *Builder) treeKey() string {
	h := sha256.New()
	fmt.Fprintln(h, b.Kernel.SHA256, b.Opt.Docs, b.Archive.date().Unix(), scriptFor(b.Opt.Arch), divertScript, initramfsScript, settled, helpers, dropped, renewed, unsecret)
	for _, p := range b.Packages {
		fmt.Fprintln(h, p.SHA256)
	}
	if b.Opt.Server {
		fmt.Fprintln(h, serverBootFiles, b.layers())
	}
	if b.kernelOnDisk() {
		fmt.Fprintln(h, "with all files of the kernel's package") // once there were only those that start it
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}

// runScripts lets the packages' scripts run on a disk of their own, with a clock that starts at a time. It writes the resulting tree
// to out, unless that is nil.
func (b *Builder) runScripts(ctx context.Context, start time.Time, out io.Writer) (treeSums, error) {
	f, err := os.CreateTemp(filepath.Dir(b.tree.unpacked), "."+treeKind+"-*")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	defer os.Remove(f.Name())
	if err := f.Truncate(workSize); err != nil {
		return nil, err
	}
	var busybox []byte
	if b.below != nil {
		busybox, err = b.fillLayer(ctx, f)
	} else {
		busybox, err = b.fill(ctx, f, workSize, true)
	}
	if err != nil {
		return nil, err
	}
	boot, err := b.Boot()
	if err != nil {
		return nil, err
	}
	var initrd bytes.Buffer
	if err := WriteInitrd(&initrd, busybox, boot.Modules); err != nil {
		return nil, err
	}
	c := newScriptLog(b)
	defer c.task.Done()
	_, err = b.Opt.Machine(ctx, Job{Arch: b.Opt.Arch, Kernel: boot.Kernel, Initrd: initrd.Bytes(), Disk: f, Size: workSize, Date: start, Console: c,
		Append: "root=/dev/vda rw console=ttyS0 quiet " + image.NoCipherTests + " init=" + configureDir + "/init"})
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if err = c.outcome(err); err != nil {
		return nil, err
	}
	files, err := ext4.OpenReader(f, workSize)
	if err != nil {
		return nil, err
	}
	if out == nil {
		return writeTree(ctx, io.Discard, files, b.Archive.date())
	}
	z, err := zstd.NewWriter(out, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(true))
	if err != nil {
		return nil, err
	}
	sums, err := writeTree(ctx, z, files, b.Archive.date())
	return sums, errors.Join(err, z.Close())
}

// scriptLog reads what the scripts print: how far they are, and what failed.
type scriptLog struct {
	opt    *Options
	task   image.Task
	size   map[string]int64 // of packages that are not configured yet
	line   []byte
	last   []string
	failed []string
	done   bool
}

func newScriptLog(b *Builder) *scriptLog {
	c := &scriptLog{opt: b.Opt, size: map[string]int64{}}
	total := int64(0)
	for _, p := range b.added() {
		c.size[p.Name] = p.Size
		total += p.Size
	}
	name := "configure packages"
	if b.Opt.Server && b.below == nil {
		name = "configure the base system, which is then cached"
		c.size[finishing], c.size[b.Kernel.Name] = b.Kernel.Size, 0
	}
	c.task = b.Opt.Progress.Start(name, total)
	return c
}

// finishing stands in scriptLog.size for the work after the last package, which is mostly the kernel's initrd.
const finishing = ""

var errPanic = errors.New("the guest's kernel has stopped")

// Write takes the console's bytes; it fails when no more is to come.
func (c *scriptLog) Write(b []byte) (int, error) {
	for _, x := range b {
		if x != '\n' && len(c.line) < 1000 {
			c.line = append(c.line, x)
			continue
		}
		text := strings.TrimSpace(string(c.line))
		c.line = c.line[:0]
		if err := c.hear(text); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

func (c *scriptLog) hear(text string) error {
	if text == "" {
		return nil
	}
	if !c.opt.Server || len(c.failed) == 0 { // a server's first failure is the one to show
		c.last = append(c.last[max(0, len(c.last)-9):], text)
	}
	if rest, ok := strings.CutPrefix(text, "Setting up "); ok {
		name, _, _ := strings.Cut(strings.Fields(rest + " ")[0], ":")
		c.task.Add(c.size[name])
		delete(c.size, name)
	}
	if rest, ok := strings.CutPrefix(text, "dpkg: error processing package "); ok {
		name, _, _ := strings.Cut(rest, " ")
		if !slices.Contains(c.failed, name) {
			c.failed = append(c.failed, name)
		}
	}
	if code, ok := strings.CutPrefix(text, "tandem: configured "); ok {
		c.done = code == "0" || len(c.failed) > 0
		c.task.Add(c.size[finishing])
	}
	if strings.Contains(text, "Kernel panic") {
		return errPanic
	}
	return nil
}

// outcome judges a run. A package that fails is told; it stays as it was unpacked.
func (c *scriptLog) outcome(err error) error {
	if err == nil && !c.done {
		err = errors.New("the guest stopped before it had finished")
	}
	if c.opt.Server && (err != nil || len(c.failed) > 0) {
		return fmt.Errorf("%w, after %q: if a package needs the network or an answer, leave it out and install it with apt in the guest",
			cmp.Or(err, errors.New(strings.Join(c.failed, ", ")+" failed")), strings.Join(c.last, " / "))
	}
	if err != nil {
		return fmt.Errorf("%w, after %q: use --unpack-only to skip configuring the packages", err, strings.Join(c.last, " / "))
	}
	if len(c.failed) > 0 {
		c.opt.Progress.Note("not configured: " + strings.Join(c.failed, ", ") + "; run dpkg --configure -a in the guest to see why")
	}
	return nil
}

// dropped are files of a configured disk that no image has: traces of the build, and what
// each guest must make for itself.
var dropped = []string{
	configureDir, "/lost+found", "/run/*", "/tmp/*", "/var/tmp/*", "/var/log/dpkg.log", "/var/log/alternatives.log", "/var/log/bootstrap.log",
	"/var/cache/ldconfig/aux-cache", "/var/cache/debconf/*-old", "/var/lib/dpkg/*-old", "/var/lib/dpkg/lock*", "/var/lib/dpkg/triggers/Lock",
	"/etc/*-", "/etc/.pwd.lock", "/var/lib/dbus/machine-id", "/var/lib/systemd/random-seed", "/etc/ssh/ssh_host_*_key*",
	"/etc/dropbear/dropbear_*_host_key*",
	"/usr/sbin/policy-rc.d", "/etc/ssl/private/ssl-cert-snakeoil.key", "/etc/ssl/certs/ssl-cert-snakeoil.pem",
}

// renewed are files that say in an image that the guest shall make them.
var renewed = map[string]string{"/etc/machine-id": "", "/etc/iscsi/initiatorname.iscsi": "GenerateName=yes\n"}

// isLog matches the files that are emptied, because they have the times of the build. A service may need their owner and mode.
func isLog(name string) bool {
	return strings.HasPrefix(name, "/var/log/") && strings.HasSuffix(name, "log")
}

func isDropped(name string) bool {
	return matches(dropped, name) || strings.HasPrefix(name, configureDir+"/")
}

func matches(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		ok, _ := path.Match(pattern, name)
		return ok
	})
}

// writeTree puts the files of a disk into a tar. Those that the scripts wrote get the date of the release, so that
// the time of the build leaves no trace. Those of later security updates keep theirs, which Python's compiled files record.
func writeTree(ctx context.Context, w io.Writer, fs *ext4.Reader, date time.Time) (treeSums, error) {
	t, sums := tar.NewWriter(w), treeSums{}
	first := map[uint64]string{} // names of files that have several
	gone := map[string]bool{}    // directories that were dropped
	err := fs.Walk(func(name string, n tree.Node) error {
		if isDropped(name) || gone[path.Dir(name)] {
			gone[name] = true
			return ctx.Err()
		}
		f := n.Info()
		h := &tar.Header{Name: strings.TrimPrefix(name, "/"), Mode: int64(f.Mode & 0o7777), Uid: int(f.UID), Gid: int(f.GID),
			ModTime: f.Modified.Truncate(time.Second).UTC(), Format: tar.FormatPAX}
		if h.ModTime.After(date) && h.ModTime.Sub(date) < 24*time.Hour {
			h.ModTime = date
		}
		var content []byte
		var err error
		switch f.Kind() {
		case tree.Directory:
			h.Typeflag = tar.TypeDir
		case tree.Symlink:
			h.Typeflag = tar.TypeSymlink
			h.Linkname, err = n.Target()
		case tree.FIFO:
			h.Typeflag = tar.TypeFifo
		case tree.CharDevice, tree.BlockDevice:
			h.Typeflag, h.Devmajor, h.Devminor = tar.TypeChar, int64(f.Major), int64(f.Minor)
			if f.Kind() == tree.BlockDevice {
				h.Typeflag = tar.TypeBlock
			}
		case tree.Regular:
			h.Typeflag = tar.TypeReg
			if old := first[f.Inode]; old != "" {
				h.Typeflag, h.Linkname = tar.TypeLink, old
				break
			}
			if f.Links > 1 {
				first[f.Inode] = h.Name
			}
			if text, ok := renewed[name]; ok || isLog(name) {
				content = []byte(text)
			} else {
				content, err = tree.ReadFile(n, maxFile)
			}
			h.Size = int64(len(content))
		default:
			return nil // a socket
		}
		if err == nil {
			h.PAXRecords, err = xattrRecords(n)
		}
		if err == nil {
			err = t.WriteHeader(h)
		}
		if err == nil {
			_, err = t.Write(content)
		}
		h.ModTime = time.Time{}
		sums[name] = sha256.Sum256(fmt.Append(nil, *h, sha256.Sum256(content)))
		return errors.Join(fileio.Wrap(name, err), ctx.Err())
	})
	return sums, errors.Join(err, t.Close())
}

// xattrRecords returns a file's extended attributes, such as capabilities and ACLs, for its tar header.
func xattrRecords(n tree.Node) (map[string]string, error) {
	list, err := n.Xattrs()
	records := map[string]string{}
	for _, x := range list {
		records[ext4.XattrRecord+x.Name] = string(x.Value)
	}
	return records, err
}

// scriptFor is the init of the VM in which the scripts run.
func scriptFor(a image.Arch) string { return strings.ReplaceAll(configureScript, "@ARCH@", string(a)) }

// prepare makes the disk on which the scripts run.
func (r *Rootfs) prepare(o *Options) error {
	r.system()
	r.identity("localhost")
	if o.Server {
		r.Extract(serverBootFiles)
	} else if r.have["postgresql-common"] { // tandem's own service makes the cluster, at the guest's first start
		r.File("/etc/postgresql-common/createcluster.conf", 0o644, "create_main_cluster = false\n")
	}
	return r.job(r.Exists)
}

// job adds what runs the scripts. isNew reports whether packages have put something at a path.
func (r *Rootfs) job(isNew func(path string) bool) error {
	r.File("/usr/sbin/policy-rc.d", 0o755, "#!/bin/sh\nexit 101\n") // start no services
	r.File(configureDir+"/init", 0o755, scriptFor(r.arch))
	r.File(configureDir+"/bin/dpkg-divert", 0o755, divertScript)
	if r.Exists("/usr/sbin/mkinitramfs") {
		r.File(configureDir+"/sbin/mkinitramfs", 0o755, strings.ReplaceAll(initramfsScript, "@DATE@", fmt.Sprint(r.Time.Unix())))
	}
	r.File(configureDir+"/preinst", 0o644, r.scripts.preinst.String())
	r.File(configureDir+"/triggers", 0o644, strings.Join(r.triggers(isNew), "\n")+"\n")
	return r.Err
}

// packageScripts are what dpkg would have noted of the scripts while it unpacked the packages.
type packageScripts struct {
	preinst   strings.Builder // package, and what its files in dpkg's database are called
	unpacked  []string        // the packages' paths
	interest  map[string][]string
	activated []string
}

func (s *packageScripts) note(name, file string, control map[string][]byte) {
	if control["preinst"] != nil && !isSettled(name, control) {
		fmt.Fprintln(&s.preinst, name, file)
	}
	for line := range strings.Lines(string(control["triggers"])) {
		f := strings.Fields(line)
		if len(f) != 2 || strings.HasPrefix(line, "#") {
			continue
		}
		verb, how, _ := strings.Cut(f[0], "-")
		switch verb {
		case "activate":
			s.activated = append(s.activated, f[1])
		case "interest":
			if s.interest == nil {
				s.interest = map[string][]string{}
			}
			who := file
			if how == "noawait" {
				who += "/noawait"
			}
			s.interest[f[1]] = append(s.interest[f[1]], who)
		}
	}
}

// triggers writes who is interested in what, and returns what has been triggered by then
// (deb-triggers(5)): by name, or by files below a path.
func (r *Rootfs) triggers(isNew func(path string) bool) (pulled []string) {
	var paths strings.Builder
	for _, name := range slices.Sorted(maps.Keys(r.scripts.interest)) {
		packages := r.scripts.interest[name]
		if !strings.HasPrefix(name, "/") {
			if path.Base(name) == name {
				r.File("/var/lib/dpkg/triggers/"+name, 0o644, strings.Join(packages, "\n")+"\n")
			}
			if slices.Contains(r.scripts.activated, name) {
				pulled = append(pulled, name)
			}
			continue
		}
		for _, p := range packages {
			fmt.Fprintln(&paths, name, p)
		}
		if isNew(name) {
			pulled = append(pulled, name)
		}
	}
	r.File("/var/lib/dpkg/triggers/File", 0o644, paths.String())
	return pulled
}
