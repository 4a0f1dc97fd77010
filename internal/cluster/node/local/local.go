// SPDX-License-Identifier: Apache-2.0

// Package local is what all parts of the daemon share on its own host: the options, the directories and their
// files, the user that replicas run as, and the goroutines.
//
// # Why is a VM's user ID random?
//
// The owner of the VM's directories records it, so there is no table that could be lost or fill up, and a drive from
// another host is very unlikely to bring an ID that is in use.
package local

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/paths"
	"tandem/internal/cluster/uplink"
)

// LinkAddresses are where this host answers probes.
func (lh *Host) LinkAddresses(set *Settings) paths.Host {
	first, err := netip.ParseAddr(set.Address)
	if err != nil {
		return nil
	}
	first = first.Unmap()
	port := uint16(set.Port + 2)
	list := paths.Host{netip.AddrPortFrom(first, port)}
	if second := lh.SecondAddress; second.IsValid() && second != first && second.Is4() == first.Is4() {
		list = append(list, netip.AddrPortFrom(second, port))
	}
	return list
}

const (
	CAKeyFile   = "ca.key"
	NextKeyFile = "next.key"  // of a new CA that is not in the records yet
	KeptFile    = "next.json" // a new key and certificate, until they are written to their own files
	// MostVouched is how many rotations of the CA a silent host may miss.
	MostVouched = 8
	// DefaultCertificateLife is how long a host's certificate is valid.
	DefaultCertificateLife = 90 * 24 * time.Hour
)

// ErrStopping says that the daemon begins no more work.
var ErrStopping = errors.New("the daemon is stopping")

// Later queues work that takes longer than a request.
func (lh *Host) Later(ctx context.Context, job func(context.Context)) error {
	var stopping <-chan struct{}
	if work := lh.work.Load(); work != nil {
		stopping = (*work).Done()
	}
	select {
	case lh.jobs <- job:
		return nil
	case <-stopping: // the caller's context may outlive the daemon's
		return ErrStopping
	case <-ctx.Done():
		return ctx.Err()
	}
}

// StartWork runs the jobs that Later queues, until ctx ends.
func (lh *Host) StartWork(ctx context.Context) {
	lh.work.Store(&ctx)
	lh.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case job := <-lh.jobs:
				lh.Go(func() { job(ctx) })
			}
		}
	})
}

// Options say how a node runs.
type Options struct {
	State      string // directory that survives a reboot
	Run        string // directory that does not
	Executable string // the tandem binary, for replicas
	Images     string // directory of the images that VMs name without a slash
	Witness    bool   // an etcd member only
	Metrics    string // HOST:PORT for Prometheus; empty: none
	API        string // HOST:PORT of the API and the dashboard, with TLS; empty: the socket only
	APICert    string // files of a certificate for that; empty: the host's, of the cluster's CA
	APIKey     string
	Memory     int64    // bytes offered to VMs
	CPUs       int      // likewise; 0: all
	User       string   // that replicas run as if the daemon runs as root; empty: the daemon's own
	NeedUser   bool     // the user must exist
	Confine    string   // of replicas: auto, on or off
	Versions   []uint32 // the machine versions that copies here can run, the newest last
	Guests     []string // architectures of guests whose code this host translates
	CPUModel   string   // that its KVM provides; empty if it has none
	ScalesTSC  bool
	Program    string // version of this program
	// CertificateLife is of this host's certificates, and of those that it makes for others.
	CertificateLife time.Duration // default: DefaultCertificateLife
	// Calm is how long a rotation of the CA waits for members of etcd that are off.
	Calm time.Duration // default: a minute
	LAN  uplink.Config // how bridges are checked
	// CheckCommand is a command of the shell that must succeed for this server to reach the guests' clients. It may be empty.
	CheckCommand string
	// NoTestFrames keeps the copies on this host from sending test frames through their taps.
	NoTestFrames bool
	Log          *slog.Logger

	SecondAddress netip.Addr // of this host, on another network between the hosts
	AddressAgents string     // the directory of the programs that may move routed addresses

	// A simulation sets these two. By default they are the real ones.
	System   system.System
	GuestLAN system.LAN
}

// Host is what all parts of a daemon share: its options, its directories, and its goroutines.
type Host struct {
	Options
	sync.WaitGroup        // of the daemon's goroutines
	Boot           string // tells the runs of daemons apart
	HostBoot       string // tells the boots of the host apart
	Account        *Account

	Kicks controller.Signal // see Kick

	keysMu sync.Mutex // is held while the keys of VMs or of secrets are written

	changed atomic.Bool
	overdue atomic.Int32                    // calls of OnDrive whose work has not ended in time
	jobs    chan func(context.Context)      // for work
	work    atomic.Pointer[context.Context] // of StartWork
}

// UseAccount finds the user that replicas run as, and lets it into the directories.
func (lh *Host) UseAccount() (err error) {
	if lh.Account, err = findAccount(lh.User, lh.NeedUser); err != nil {
		return err
	}
	if lh.Account == nil && os.Geteuid() == 0 {
		lh.Log.Info("replicas run as root, restricted only by the sandbox: create a user for them with useradd --system " + DefaultUser)
	}
	return lh.Account.folders(lh.State, lh.Run)
}

// NewHost returns a Host and makes its directories.
func NewHost(opt Options) (*Host, error) {
	for _, dir := range []string{opt.State, filepath.Join(opt.State, "console"), filepath.Join(opt.State, SnapshotsDir), filepath.Join(opt.State, DisksDir), filepath.Join(opt.State, arbiterDir), filepath.Join(opt.State, guardDir),
		opt.Run, filepath.Join(opt.Run, "vms"), filepath.Join(opt.Run, NotesDir), filepath.Join(opt.Run, keysDir), filepath.Join(opt.Run, namesDir)} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, fmt.Errorf("create the node's directories: %w; run as root, or choose other directories with --state and --run", err)
		}
	}
	opt.CertificateLife = cmp.Or(opt.CertificateLife, DefaultCertificateLife)
	opt.System = cmp.Or[system.System](opt.System, system.Linux{})
	opt.Calm = cmp.Or(opt.Calm, time.Minute)
	opt.LAN.Timeout = cmp.Or(opt.LAN.Timeout, uplink.DefaultTimeout)
	hostBoot, err := hostBoot(opt.Run)
	if err != nil {
		return nil, err
	}
	return &Host{Options: opt, HostBoot: hostBoot, jobs: make(chan func(context.Context)), Boot: bootID() + "." + fmt.Sprint(time.Now().UnixNano())}, nil
}

// Kick makes the controller of the replicas poll them and read the records now.
func (lh *Host) Kick() {
	lh.changed.Store(true)
	lh.Kicks.Raise()
}

// Kicked reports whether there was a kick since the last call.
func (lh *Host) Kicked() bool { return lh.changed.Swap(false) }

// bootID tells boots of the kernel apart.
func bootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil || len(b) < 36 {
		return "unknown"
	}
	return string(b[:36])
}

// hostBoot returns a random text that lasts as long as the runtime directory does. In a container the kernel's boot ID may not change.
func hostBoot(run string) (string, error) {
	path := filepath.Join(run, NotesDir, ".boot")
	if b, err := os.ReadFile(path); err == nil && len(b) > 0 {
		return string(b), nil
	}
	text := rand.Text()
	return text, os.WriteFile(path, []byte(text), 0o600)
}
