// SPDX-License-Identifier: Apache-2.0

// Package doctor checks that a host has what tandem needs, and says how to fix what it lacks.
package doctor

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/cluster/node/local"
	"tandem/internal/host"
	"tandem/internal/host/codemem"
	"tandem/internal/host/confine"
	"tandem/internal/host/mmu"
	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/internal/machine/jit/native"
)

// Doctor looks at a host.
type Doctor struct {
	State, Run string
	Port       int
	Bridge     string
	Mirror     string
	Offline    bool
	Now        time.Time

	cluster cluster // is set by Examine
}

// checks in the order in which they are told.
var checks = []struct {
	name string
	look func(*Doctor, context.Context) (grade, found, remedy string)
}{
	{"cores", (*Doctor).cores},
	{"memory", (*Doctor).memory},
	{"translated code", (*Doctor).code},
	{"amd64 guests", (*Doctor).copied},
	{"host's MMU", (*Doctor).mapped},
	{"KVM", (*Doctor).kvm},
	{"confinement", (*Doctor).confinement},
	{"open files", (*Doctor).files},
	{"clock", (*Doctor).clock},
	{"tun device", (*Doctor).tun},
	{"bridge", (*Doctor).bridges},
	{"routed cards", (*Doctor).routed},
	{"disk space", (*Doctor).space},
	{"folders", (*Doctor).folders},
	{"daemon", (*Doctor).daemon},
	{"stores", (*Doctor).stores},
	{"round trips", (*Doctor).distances},
	{"failover time", (*Doctor).failover},
	{"ports", (*Doctor).ports},
	{"certificates", (*Doctor).certificates},
	{"Debian mirror", (*Doctor).archive},
}

// Examine runs all checks.
func (d *Doctor) Examine(ctx context.Context) []Finding {
	d.cluster = d.askDaemon(ctx)
	list := []Finding{}
	for _, c := range checks {
		f := Finding{Check: c.name}
		f.Grade, f.Found, f.Remedy = c.look(d, ctx)
		list = append(list, f)
	}
	return list
}

func (d *Doctor) cores(context.Context) (grade, found, remedy string) {
	n := runtime.NumCPU()
	found = fmt.Sprintf("%d, %s", n, runtime.GOARCH)
	if n < 2 {
		return gradeWarning, found, "give the host at least two CPUs: each copy of a VM keeps one busy, and the host needs CPU time too"
	}
	return gradeOK, found, ""
}

func (d *Doctor) memory(context.Context) (grade, found, remedy string) {
	const least, little = 256 << 20, 1 << 30
	free, err := host.MemInfo("MemAvailable")
	if err != nil {
		return gradeWarning, err.Error(), "mount /proc"
	}
	found = image.Bytes(free) + " available"
	switch {
	case free < least:
		return GradeFailure, found, "free some memory: a Debian guest needs 128M for each copy"
	case free < little:
		return gradeWarning, found, "free some memory, or give guests less (--memory): the demo's two copies take 1G"
	}
	return gradeOK, found, ""
}

func (d *Doctor) code(context.Context) (grade, found, remedy string) {
	if !codemem.Supported() {
		return gradeWarning, "there is no JIT for " + runtime.GOARCH + ": guests are interpreted, which is about ten times slower", "use an amd64 or arm64 host for speed"
	}
	m, err := codemem.New(1 << 20)
	if err != nil {
		return GradeFailure, "executable memory is not allowed: " + err.Error(), "sysctl vm.memfd_noexec=0; in a systemd unit remove MemoryDenyWriteExecute; in a container allow memfd_create"
	}
	m.Close()
	found = "the host allows the JIT to execute the code that it generates"
	if b, err := os.ReadFile("/proc/sys/vm/memfd_noexec"); err == nil {
		found += ", vm.memfd_noexec=" + strings.TrimSpace(string(b))
	}
	return gradeOK, found, ""
}

func (d *Doctor) mapped(context.Context) (grade, found, remedy string) {
	const enough = 1 << 18
	if len(native.Lacks()) > 0 {
		return gradeOK, "not used, because this host interprets x86-64 guests", ""
	}
	if err := mmu.Check(); err != nil {
		return gradeWarning, "unavailable, so programs in x86-64 guests run more slowly: " + err.Error(), "use Linux 5.9 or newer, and ulimit -v unlimited"
	}
	found = fmt.Sprintf("speeds up programs in x86-64 guests, with up to %d memory mappings", mmu.Mappings)
	if mmu.Mappings < enough {
		return gradeWarning, found + ": large or many programs need more", "sysctl vm.max_map_count=1048576"
	}
	return gradeOK, found, ""
}

func (d *Doctor) copied(context.Context) (grade, found, remedy string) {
	if lacks := native.Lacks(); len(lacks) > 0 {
		return gradeWarning, "interpreted, which is about ten times slower, because this host lacks " + strings.Join(lacks, ", "),
			"run x86-64 guests on hosts with x86-64-v3; a cluster chooses such hosts automatically"
	}
	if !native.SHA() {
		return gradeOK, "guest code runs natively, except for SHA instructions, which this host lacks and tandem emulates; guests cannot have AVX-512", ""
	}
	if lacks := native.LacksAVX512(); len(lacks) > 0 {
		return gradeOK, "guest code runs natively; guests cannot have AVX-512, because this host lacks " + strings.Join(lacks, ", "), ""
	}
	return gradeOK, "guest code runs natively, including AVX-512 for guests that have it", ""
}

func (d *Doctor) confinement(context.Context) (grade, found, remedy string) {
	if err := confine.Missing(); err != nil {
		return gradeWarning, "replicas can be only partly sandboxed: " + strings.ReplaceAll(err.Error(), "\n", "; "), "enable the missing kernel features; docs/SECURITY.md describes the protection that remains without them"
	}
	return gradeOK, "the kernel supports the full sandbox for replicas", ""
}

func (d *Doctor) files(context.Context) (grade, found, remedy string) {
	var l unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &l); err != nil {
		return gradeWarning, err.Error(), ""
	}
	found = fmt.Sprintf("at most %d at once", l.Max)
	if l.Max < 4096 {
		return gradeWarning, found, "raise the limit (ulimit -n, LimitNOFILE): a switch needs one file descriptor for each connection"
	}
	return gradeOK, found, ""
}

func (d *Doctor) clock(context.Context) (grade, found, remedy string) {
	const unsynchronised = 0x40 // STA_UNSYNC
	var t unix.Timex
	if _, err := unix.Adjtimex(&t); err != nil {
		return gradeWarning, err.Error(), ""
	}
	found = d.Now.UTC().Format(time.RFC3339)
	switch {
	case d.Now.Year() < 2025:
		return GradeFailure, found, "set the clock: certificates are not valid yet at that date"
	case t.Status&unsynchronised != 0:
		return gradeWarning, found + ", not synchronised", "run chrony or systemd-timesyncd: join tokens and certificates depend on the correct time"
	}
	return gradeOK, found + ", synchronised", ""
}

func (d *Doctor) tun(context.Context) (grade, found, remedy string) {
	const device = "/dev/net/tun"
	f, err := os.OpenFile(device, os.O_RDWR, 0)
	switch {
	case err == nil:
		defer f.Close()
		if st, err := f.Stat(); err == nil && st.Mode().Perm()&0o006 != 0o006 {
			return gradeWarning, device + " cannot be opened by all users, and a cluster's VMs don't run as root", "chmod 666 " + device + ", as udev does; only tap networks need it"
		}
		return gradeOK, device + " can be opened", ""
	case errors.Is(err, os.ErrNotExist):
		return gradeWarning, device + " is missing", "modprobe tun; only tap networks need it"
	}
	return gradeWarning, host.Why(err).Error() + ": " + device, "run as root, or let this user open the device; only tap networks need it"
}

func (d *Doctor) space(context.Context) (grade, found, remedy string) {
	const little = 2 << 30
	s, err := image.DefaultStore()
	if err != nil {
		return gradeWarning, err.Error(), ""
	}
	dir := s.Dir
	for { // the nearest that is there
		var st unix.Statfs_t
		if err = unix.Statfs(dir, &st); err == nil {
			free := int64(st.Bavail) * int64(st.Bsize)
			found = fmt.Sprintf("%s free for images in %s", image.Bytes(free), s.Dir)
			if free < little {
				return gradeWarning, found, "see tandem image list and tandem image prune, or set " + image.StoreVar + " to a larger disk"
			}
			return gradeOK, found, ""
		}
		if up := filepath.Dir(dir); up != dir {
			dir = up
			continue
		}
		return gradeWarning, err.Error(), ""
	}
}

func (d *Doctor) folders(context.Context) (grade, found, remedy string) {
	var fs findings
	for _, dir := range []string{d.State, d.Run} {
		switch st, err := os.Stat(dir); {
		case errors.Is(err, os.ErrNotExist):
			fs.add(gradeOK, "", "%s does not exist yet", dir)
		case err != nil:
			fs.unchecked(dir, host.Why(err), asRoot)
		case !st.IsDir():
			fs.add(GradeFailure, "remove it: the daemon creates a directory of that name", "%s is not a directory", dir)
		case st.Mode().Perm()&0o022 != 0:
			fs.add(GradeFailure, "chmod go-w "+dir, "%s is writable by other users (%v)", dir, st.Mode().Perm())
		default:
			fs.add(gradeOK, "", "%s is in order", dir)
		}
	}
	return fs.merge()
}

// doctorTimeout is how long a daemon or a mirror may take to answer.
const doctorTimeout = 5 * time.Second

func (d *Doctor) certificates(context.Context) (grade, found, remedy string) {
	var fs findings
	var first time.Time
	dir := filepath.Join(d.State, local.PKIDir)
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		fs.unchecked(dir, host.Why(err), asRoot)
	}
	for _, file := range files {
		switch path := filepath.Join(dir, file.Name()); filepath.Ext(path) {
		case ".key":
			if st, err := os.Stat(path); err != nil {
				fs.unchecked(path, host.Why(err), asRoot)
			} else if st.Mode().Perm()&0o077 != 0 {
				fs.add(GradeFailure, "chmod 600 "+path, "%s is readable by other users (%v)", path, st.Mode().Perm())
			}
		case ".pem":
			if until := d.checkCertificate(&fs, path); first.IsZero() || until.Before(first) {
				first = until
			}
		}
	}
	switch {
	case len(fs) > 0:
		return fs.merge()
	case !first.IsZero():
		return gradeOK, "valid until " + first.Format(time.DateOnly), ""
	case d.cluster.info.Name != "":
		return gradeWarning, "could not be checked, because " + dir + " has none", "give the daemon's state directory with --state"
	}
	return gradeOK, "none in " + dir + "; only clusters need them", ""
}

// checkCertificate adds what is wrong with a certificate, and returns when it expires.
func (d *Doctor) checkCertificate(fs *findings, path string) time.Time {
	renew := "tandem-node renews it once it reaches another host: see its diagnostics"
	if filepath.Base(path) == "ca.pem" {
		renew = "tandem cluster certificates rotate"
	}
	until, soon, err := validUntil(path)
	switch {
	case errors.Is(err, os.ErrPermission):
		fs.unchecked(path, err, asRoot)
	case err != nil:
		fs.add(GradeFailure, "restore the file from another host of the cluster or a backup, or remove this host and join again", "%s: %v", path, err)
	case d.Now.After(until):
		fs.add(GradeFailure, "check the clock; if it is right, remove this host from the cluster and join again", "%s expired on %s", path, until.Format(time.DateOnly))
	case until.Sub(d.Now) < soon:
		fs.add(gradeWarning, renew, "%s expires on %s", path, until.Format(time.DateOnly))
	}
	return until
}

// validUntil says when a certificate expires, and how long before that somebody should know:
// after the time at which a host renews its own.
func validUntil(file string) (until time.Time, soon time.Duration, err error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return until, 0, host.Why(err)
	}
	block, _ := pem.Decode(b)
	if block == nil || block.Type != "CERTIFICATE" {
		return until, 0, errors.New("the file contains no certificate")
	}
	c, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return until, 0, err
	}
	return c.NotAfter, min(180*24*time.Hour, c.NotAfter.Sub(c.NotBefore)/4), nil
}

func (d *Doctor) archive(ctx context.Context) (grade, found, remedy string) {
	if d.Offline {
		return gradeSkipped, "not checked (--offline)", ""
	}
	ctx, stop := context.WithTimeout(ctx, doctorTimeout)
	defer stop()
	uri, err := debian.Reach(ctx, d.Mirror, "trixie")
	if err != nil {
		return gradeWarning, err.Error(), "only tandem demo and tandem image need the mirror, and they work without it if their downloads are cached"
	}
	return gradeOK, uri, ""
}
