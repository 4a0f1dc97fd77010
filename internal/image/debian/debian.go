// SPDX-License-Identifier: Apache-2.0

// Package debian builds guest images: a directory with a kernel, an
// initrd and a disk, made of Debian's packages, without root and without
// tools of the host.
//
//	mirror ── InRelease ── signature checked with the keys in the program
//	             │ SHA256
//	          Packages ── the packages asked for and what they depend on
//	             │ SHA256
//	           *.deb ── kernel ─► kernel, initrd (busybox, modules, a script)
//	             └──── the rest ► disk.raw (ext4)
//
// Every package hangs on the signature: its hash is compared before each use,
// also when it comes from the cache. The cache's unpacked copies of packages
// are our own work and bear a checksum against damage, not against a user who
// writes into his own cache.
//
// The packages' scripts are programs of the guest's CPU. For the few packages that every
// guest has we make what they would have made (users, merged /usr, a few links), and
// dpkg's database says "unpacked". An image with others is configured in a VM that the
// caller lends (configure.go). The guest's first process is a small script,
// /usr/sbin/tandem-init. A server (server.go) is ordinary Debian instead.
//
// An image is a function of the archive's release and the options: the same
// inputs give the same bytes, unless a package's script generates something random.
//
// # Why do package scripts run in a VM, and why is the result cached as a tree?
//
// The scripts are programs for the guest's CPU. Time in that VM is a count of steps, so the result does not depend on
// the host; only entropy is real, because scripts generate keys. Images that differ only in name, users, keys or size
// share the cached tree, if two runs have shown that it holds nothing random (secrets.go).
//
// # Why is a server configured in layers?
//
// The base system and its initrd take most of a build, and are the same for all servers. Further packages are unpacked
// onto its cached tree, and only their scripts and the triggers that they pull are run. Docker is a layer of its own.
//
// # Why does a server have GRUB's tools, but no GRUB and no cloud-init?
//
// /etc/default/grub and update-grub are what Debian's documentation tells people to use, and tandem already reads their
// result. A direct boot also lets --append give an address or an older kernel from outside, when the guest can't be
// reached. cloud-init would add Python to every boot, for what two short scripts do.
//
// # Why are kernel modules stripped, when that taints the guest's kernel?
//
// Most of a module's bytes are debug symbols, which the guest would have to copy and hash before it can mount its disk.
// Stripping invalidates the signature, hence the taint. To avoid it, boot your own kernel and initrd with tandem run
// --kernel.
package debian

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"tandem/internal/image"
	"tandem/internal/image/deb"
	"tandem/internal/image/ext4"
	"tandem/internal/image/internal/fileio"
)

// Options say what to build. Dir is required, the rest have defaults.
type Options struct {
	Dir       string     // of the image; made if missing, its old image replaced
	Packages  []string   // beside the base, e.g. "redis-server"
	Arch      image.Arch // else as DefaultArch says, if there are packages for it
	Kernel    string     // package of the kernel, or one that names it; else the usual of the architecture
	Modules   []string   // that the initrd loads after the usual ones
	Suite     string     // "trixie"
	Size      int64      // of the disk in bytes; 1 GiB
	Hostname  string     // "tandem"
	Users     []string   // beside root, from uid 1000 on
	SSHKeys   []string   // lines of authorized_keys, for root and all Users
	Mirror    string     // else $TANDEM_MIRROR, else the host's apt configuration
	Keyring   string     // file of public keys; else Debian's, which are built in
	CacheDir  string     // else tandem in the user's cache directory
	Offline   bool       // use the cache only
	Essential bool       // add all Essential packages, so that dpkg in the guest can configure
	Docs      bool       // keep manuals, translations and the like

	SecurityMirror string // of the security suite, or NoSecurity; else it is looked for
	Server         bool   // ordinary Debian, which boots the kernel on its disk (server.go)
	Addon          *Addon // of a server, or nil
	TimeZone       string // of a server, such as Europe/Berlin; else the addon's, or UTC
	RedisConfig    string // lines for the end of a small guest's RedisConfigFile

	Hold    image.Hold // keeps the image that is there from being used; nil if the directory is the caller's own
	Replace bool       // though a guest has written to its disk

	Machine Machine // runs the packages' scripts; else they stay unpacked

	Progress image.Progress // else silent
	Client   *http.Client   // else one that waits 30 s for an answer

	from         string // the mirror, once it is known
	securityFrom string // that of the security suite, if there is one
}

const BusyboxPackage = "busybox-static"

// base is what every image has.
var base = []string{"base-files", "base-passwd", BusyboxPackage, "coreutils", "dash", "dpkg", "libc-bin"}

func (o *Options) Defaults() error {
	if o.Server {
		if err := o.serverDefaults(); err != nil {
			return err
		}
	}
	for _, d := range []struct {
		field *string
		value string
	}{{&o.Suite, "trixie"}, {&o.Hostname, "tandem"}} {
		if *d.field == "" {
			*d.field = d.value
		}
	}
	if o.Size == 0 {
		o.Size = 1 << 30
	}
	if o.Progress == nil {
		o.Progress = image.Quiet{}
	}
	if o.Client == nil {
		t := http.DefaultTransport.(*http.Transport).Clone()
		t.ResponseHeaderTimeout = 30 * time.Second
		t.MaxConnsPerHost = downloads
		o.Client = &http.Client{Transport: t}
	}
	var err error
	if o.CacheDir, err = cacheDir(o.CacheDir); err != nil {
		return err
	}
	return o.valid()
}

// cacheDir is where downloads are kept: the directory given, or the user's.
func cacheDir(given string) (string, error) {
	if given != "" {
		return given, nil
	}
	dir, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("no cache directory (%w): name one with --cache", err)
	}
	return filepath.Join(dir, "tandem"), nil
}

var (
	suiteName = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)
	HostName  = regexp.MustCompile(`^[a-zA-Z0-9]([a-zA-Z0-9-]{0,62}[a-zA-Z0-9])?$`)
)

func (o *Options) valid() error {
	switch {
	case o.Dir == "":
		return errors.New("no directory given for the image")
	case !suiteName.MatchString(o.Suite):
		return fmt.Errorf("suite %q is not a valid name", o.Suite)
	case !HostName.MatchString(o.Hostname):
		return fmt.Errorf("host name %q: use at most 64 letters, digits and hyphens", o.Hostname)
	case o.Size < ext4.MinSize || o.Size > ext4.MaxSize:
		return fmt.Errorf("disk size %s: choose one from %s to %s", image.Bytes(o.Size), image.Bytes(ext4.MinSize), image.Bytes(ext4.MaxSize))
	}
	if _, err := image.ParseArch(string(o.Arch)); err != nil {
		return err
	}
	return o.validUsers()
}

// Build makes an image. Downloads are kept in the cache, so that a second build
// takes seconds. The directory changes only when everything has been made.
func Build(ctx context.Context, o Options) (*image.Image, error) {
	if err := o.Defaults(); err != nil {
		return nil, err
	}
	if err := o.Spare(); err != nil {
		return nil, err
	}
	a, unlock, err := o.OpenArchive(ctx)
	if err != nil {
		return nil, err
	}
	unlock = sync.OnceValue(unlock)
	defer func() { _ = unlock() }()
	if err := o.AddSecurity(ctx, a); err != nil {
		return nil, err
	}
	b := &Builder{Opt: &o, Archive: a, unlock: unlock}
	defer b.forgetOwnTrees()
	removeUnprovenTrees(o.CacheDir)
	if err := b.choose(); err != nil {
		return nil, err
	}
	if err := b.Fetch(ctx); err != nil {
		return nil, err
	}
	if err := b.configure(ctx); err != nil {
		return nil, err
	}
	m := &image.Manifest{}
	return o.Install(m, func(tmp string) error { return b.write(ctx, tmp, m) })
}

// OpenArchive opens the archive of packages, and settles for which processor. The cache is ours
// until unlock.
func (o *Options) OpenArchive(ctx context.Context) (a *archive, unlock func() error, err error) {
	uri, err := mirror(o.Mirror, os.Getenv(MirrorVar), "/etc/apt")
	if err != nil && !o.Offline {
		return nil, nil, err
	}
	o.from = uri
	keys, err := readKeys(o.Keyring)
	if err != nil {
		return nil, nil, err
	}
	a = &archive{cache: o.CacheDir, keys: keys, progress: o.Progress,
		fetcher: fetcher{client: o.Client, mirror: uri, offline: o.Offline, retry: time.Second}}
	if unlock, err = lock(ctx, o.CacheDir, o.Progress); err != nil {
		return nil, nil, err
	}
	archs := o.Archs()
	if err := openArchive(ctx, a, o.Suite, archs); err != nil {
		_ = unlock()
		return nil, nil, err
	}
	if o.Arch = a.arch; o.Arch != archs[0] {
		o.Progress.Note(fmt.Sprintf("the guest is for %s: there are no packages for %s", o.Arch, archs[0]))
	}
	return a, unlock, nil
}

// usableDir refuses a directory that holds something else.
func usableDir(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		// Before anything is fetched: can it be made?
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return BadDir(err)
		}
		return os.Remove(dir)
	}
	if err != nil {
		return BadDir(err)
	}
	if len(entries) == 0 || slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() == image.ManifestName }) {
		return nil
	}
	return fmt.Errorf("%s is not empty and has no %s: name a new directory", dir, image.ManifestName)
}

// BadDir is an error at the image's directory, which err names.
func BadDir(err error) error {
	return fmt.Errorf("image directory: %w: choose one that can be created and written", err)
}

// Builder is one build between its steps.
type Builder struct {
	Opt      *Options
	Archive  *archive
	Packages []*deb.Package // for the disk
	Kernel   *deb.Package
	sources  map[*deb.Package]source
	starts   source // what a guest starts from, of the kernel's package
	setup    string // names the tree of the configured packages, if they are
	tree     source
	isOwn    bool         // the tree may hold secrets, and is only for this image
	below    *Builder     // whose tree has some of the packages already, or nil
	unlock   func() error // lets other builds use the cache
}

func (b *Builder) choose() error {
	if b.Opt.Server {
		return b.chooseServer()
	}
	want := slices.Concat(base, b.Opt.Packages)
	if len(b.Opt.SSHKeys) > 0 {
		want = append(want, sshServer, "openssh-sftp-server", "rsync") // for scp and rsync
	}
	if slices.Contains(b.Opt.Packages, systemdInit) {
		want = append(want, systemdNeeds...)
	}
	if b.Opt.Essential {
		want = append(want, b.Archive.Index.Essential()...)
	}
	var err error
	if b.Packages, err = b.Archive.Index.Solve(want); err != nil {
		return err
	}
	b.Kernel, err = b.KernelPackage()
	return err
}

// Install makes the image in a directory again: fill writes its files under other
// names, then they get theirs. The manifest is made of m.
func (o *Options) Install(m *image.Manifest, fill func(tmp string) error) (*image.Image, error) {
	dir := o.Dir
	if err := usableDir(dir); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, BadDir(err)
	}
	defer os.Remove(dir) // if nothing came of it: what is not empty stays
	tmp, err := os.MkdirTemp(dir, ".build-")
	if err != nil {
		return nil, BadDir(err)
	}
	defer os.RemoveAll(tmp)
	if err := fill(tmp); err != nil {
		return nil, err
	}
	for _, name := range image.DiskFiles() {
		if err := stamp(filepath.Join(tmp, name)); err != nil {
			return nil, err
		}
	}
	m.DiskTime, m.Architecture = untouched, string(o.Arch)
	if err := errors.Join(m.MakePrivate(tmp), m.Write(tmp)); err != nil {
		return nil, err
	}
	release, err := o.hold() // again: a guest may have run meanwhile
	if err != nil {
		return nil, err
	}
	defer func() { _ = release() }()
	// Without its manifest a directory is no image: it goes first and comes last.
	for _, name := range slices.Concat([]string{image.ManifestName, image.DiskName + image.VariablesSuffix, image.KnownHosts}, image.DiskFiles(), image.HashedFiles) {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
	}
	for _, name := range slices.Concat(image.DiskFiles(), image.HashedFiles, []string{image.ManifestName}) {
		err := os.Rename(filepath.Join(tmp, name), filepath.Join(dir, name))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
	}
	return image.Open(dir)
}

// write makes the files of an image.
func (b *Builder) write(ctx context.Context, tmp string, m *image.Manifest) error {
	boot, err := b.Boot()
	if err != nil {
		return fmt.Errorf("package %s: %w", b.Kernel.Name, err)
	}
	busybox, err := b.writeDisk(ctx, filepath.Join(tmp, "disk.raw"))
	if err != nil {
		return err
	}
	b.describe(m, boot.Version)
	if b.Opt.Server {
		return b.bootFromDisk(tmp, m)
	}
	if err := fileio.WriteFile(filepath.Join(tmp, "kernel"), boot.Kernel); err != nil {
		return err
	}
	return fileio.WriteTo(filepath.Join(tmp, "initrd"), func(w io.Writer) error {
		return WriteInitrd(w, busybox, boot.Modules)
	})
}

// writeDisk makes the root file system and returns its busybox, for the initrd.
func (b *Builder) writeDisk(ctx context.Context, name string) (busybox []byte, err error) {
	f, err := os.Create(name)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := f.Truncate(b.Opt.Size); err != nil {
		return nil, err
	}
	if b.setup != "" {
		busybox, err = b.fillFrom(f)
	} else {
		busybox, err = b.fill(ctx, f, b.Opt.Size, false)
	}
	if err == nil && b.Opt.Server { // it may have the data of a stack that is switched off next
		err = f.Sync()
	}
	return busybox, Full(err, b.Opt.Size)
}

// Full says of a disk that was too small what to do.
func Full(err error, size int64) error {
	if errors.Is(err, ext4.ErrNoSpace) {
		return fmt.Errorf("%s is too small for the image's files: give a larger --size", image.Bytes(size))
	}
	return err
}

func (b *Builder) newFS(f *os.File, size int64) (*ext4.FS, error) {
	return ext4.New(f, ext4.Options{Size: size, UUID: b.uuid(), Label: "root", Time: b.Archive.date()})
}

// fill unpacks the packages onto a disk: a guest's, or the one on which their scripts run.
func (b *Builder) fill(ctx context.Context, f *os.File, size int64, scripts bool) (busybox []byte, err error) {
	fs, err := b.newFS(f, size)
	if err != nil {
		return nil, err
	}
	t := b.Opt.Progress.Start("root file system", b.unpackedSize())
	defer t.Done()
	r := newRootfs(fs, b.Opt.Docs, b.Archive.date())
	r.settle, r.arch = scripts && !b.Opt.Server, b.Opt.Arch
	if err := b.installAdded(ctx, r, t); err != nil {
		return nil, err
	}
	if scripts {
		return r.close(r.prepare(b.Opt))
	}
	return r.close(r.finish(b.Opt))
}

// fillFrom puts the tree of the configured packages onto a disk.
func (b *Builder) fillFrom(f *os.File) (busybox []byte, err error) {
	fs, err := b.newFS(f, b.Opt.Size)
	if err != nil {
		return nil, err
	}
	t := b.Opt.Progress.Start("root file system", b.tree.size)
	done := sync.OnceFunc(t.Done)
	defer done()
	r := &Rootfs{Fs: fs, docs: b.Opt.Docs, Time: b.Archive.date(), have: map[string]bool{}}
	for _, p := range b.Packages {
		r.have[p.Name] = true
	}
	if err := b.tree.read(t, func(data io.Reader) error { return deb.Entries(data, r.Plain) }); err != nil {
		return nil, err
	}
	if b.Opt.Server {
		r.File("/var/lib/apt/extended_states", 0o644, b.automatic())
	}
	if err := r.personal(b.Opt); err != nil {
		return nil, err
	}
	done()
	return r.close(b.writeAddon(r, filepath.Dir(f.Name())))
}

// close ends a file system and returns its busybox.
func (r *Rootfs) close(err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	busybox, err := r.Fs.ReadFile("/bin/busybox")
	return busybox, errors.Join(err, r.Fs.Close())
}

// uuid identifies the file system: it is a hash of what is in it.
func (b *Builder) uuid() (u [16]byte) {
	h := sha256.New()
	fmt.Fprintf(h, "%s%d %s %t %d %q %q\n", b.setup, b.Opt.Size, b.Opt.Hostname, b.Opt.Docs, b.Archive.date().Unix(), b.Opt.Users, b.Opt.SSHKeys)
	for _, p := range b.Packages {
		fmt.Fprintln(h, p.SHA256)
	}
	copy(u[:], h.Sum(nil))
	u[6], u[8] = u[6]&0x0f|0x80, u[8]&0x3f|0x80 // RFC 9562, version 8: of our own making
	return u
}

// describe fills the manifest.
func (b *Builder) describe(m *image.Manifest, kernelVersion string) {
	rel := b.Archive.Release
	*m = image.Manifest{
		Kind: image.KindDebian, Suite: b.Opt.Suite, Release: rel.Get("Version"), Date: b.Archive.date(),
		KernelVersion: kernelVersion, Append: b.Traits().Append,
		Requested: append([]string{}, b.Opt.Packages...), Users: b.Opt.Users, Scripts: ScriptsSum(b.Opt.Arch), Setup: b.setup, Layers: b.layers(), DiskSize: b.Opt.Size,
	}
	for _, p := range b.Packages {
		m.Packages = append(m.Packages, image.PackageInfo{Name: p.Name, Version: p.Version, SHA256: p.SHA256, OnDisk: true})
	}
	m.Packages = append(m.Packages, image.PackageInfo{Name: b.Kernel.Name, Version: b.Kernel.Version, SHA256: b.Kernel.SHA256, OnDisk: false})
}

// ScriptsSum is the hash of what tandem itself puts into the guest.
func ScriptsSum(a image.Arch) string {
	h := sha256.New()
	for _, b := range [][]byte{initScript, guestInit, UdhcpcScript, []byte(redisService), []byte(redisReady), []byte(postgresService), []byte(postgresReady),
		[]byte(sshService), []byte(networkScript), []byte(buttonScript), []byte(firstScript), []byte(ContainerInitOf(a)),
		[]byte(agentService), []byte(freezeHook), []byte(systemdFiles)} {
		fmt.Fprintf(h, "%d:%s", len(b), b)
	}
	fmt.Fprint(h, image.TraitsOf[a].Modules)
	return hex.EncodeToString(h.Sum(nil))
}

// Current reports whether this tandem would put the same scripts into the image.
// An older image works as it did when it was built.
func Current(i *image.Image) bool { return i.Manifest.Scripts == ScriptsSum(i.Manifest.Arch()) }

//go:embed files/container-init
var containerInit string

// ContainerInitOf knows where a machine has the device that ends it with a code.
func ContainerInitOf(a image.Arch) string {
	return strings.ReplaceAll(containerInit, "@EXIT@", image.TraitsOf[a].Exit)
}

// Busybox takes the shell of the init out of its package.
func (b *Builder) Busybox() ([]byte, error) {
	p := b.Packages[0]
	var found []byte
	err := b.sources[p].read(image.Quiet{}, func(r io.Reader) error {
		return deb.Entries(r, func(e deb.Entry, body io.Reader) (err error) {
			if e.Name == "usr/bin/busybox" || e.Name == "bin/busybox" {
				found, err = fileio.ReadAll(body, MaxModule)
			}
			return err
		})
	})
	if err == nil && found == nil {
		err = fmt.Errorf("package %s has no busybox", p.Name)
	}
	return found, err
}

// Archs are the processors that the options allow, the best first. A kernel's name tells one too.
func (o *Options) Archs() []image.Arch {
	if o.Arch != "" {
		return []image.Arch{o.Arch}
	}
	for _, a := range image.Archs {
		if strings.Contains(o.Kernel, string(a)) {
			return []image.Arch{a}
		}
	}
	best := image.DefaultArch()
	return append([]image.Arch{best}, slices.DeleteFunc(slices.Clone(image.Archs), func(a image.Arch) bool { return a == best })...)
}
