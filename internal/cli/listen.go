// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"tandem/internal/base/atomicfile"
	"tandem/internal/base/loopback"
	"tandem/internal/base/sandbox"
	"tandem/internal/cluster/node/local"
)

// endpoint is where a command listens, and who may connect. Unless its clients authenticate or --insecure is given, it answers
// no stranger: it refuses an address that other hosts can reach, and admits no other user to a loopback address or a Unix socket.
type endpoint struct {
	address  string // HOST:PORT, or a Unix socket as listen takes it
	insecure bool

	exposes  string                // what a client gets, such as "the disks"
	authFlag string                // the flag that makes clients authenticate
	trusts   func(uid uint32) bool // the users who are admitted in addition to this one and root; may be nil
}

func (e *endpoint) addInsecure(f *pflag.FlagSet) {
	f.BoolVar(&e.insecure, "insecure", false, fmt.Sprintf("admit other users and hosts without %s: anybody who can connect gets %s", e.authFlag, e.exposes))
}

func (e *endpoint) listen(authenticates bool) (net.Listener, error) {
	private := !authenticates && !e.insecure
	if private && reachesOtherHosts(e.address) {
		return nil, usageError{fmt.Errorf("--listen %s would give %s to other hosts: add %s, or --insecure if you trust the whole network", e.address, e.exposes, e.authFlag)}
	}
	ln, err := listen(e.address)
	if err != nil || !private {
		return ln, err
	}
	return loopback.Private(ln, os.Stderr, e.trusts), nil
}

// reachesOtherHosts reports whether an address is for TCP, and not on loopback. An invalid address is left for listen to report.
func reachesOtherHosts(address string) bool {
	if _, isSocket := socketPath(address); isSocket {
		return false
	}
	at, err := net.ResolveTCPAddr("tcp", address)
	return err == nil && !at.IP.IsLoopback()
}

// runsVMs reports whether the daemon runs VMs as a user.
func runsVMs(uid uint32) bool {
	if sandbox.IsPrivateID(uid) {
		return true
	}
	u, err := user.Lookup(local.DefaultUser)
	return err == nil && u.Uid == strconv.Itoa(int(uid))
}

// service is the endpoint of a store or a switch.
//
// Up to 0.10.0 these admitted everybody, and their VMs must survive an upgrade. So the first start that finds the state of such a
// release writes a waiver, an empty file that stands for --insecure at that address. A start with --tls or --insecure removes it.
type service struct {
	endpoint
	name string // "store" or "switch"
	tls  string // directory of certificates
}

// upgradedFile is put into a service's state directory by the packages, because not every store or switch has state of its own.
const upgradedFile = "upgraded"

func (s *service) add(f *pflag.FlagSet, name, address, exposes string) {
	s.name, s.exposes, s.authFlag, s.trusts = name, exposes, "--tls", runsVMs
	f.StringVar(&s.address, "listen", address, "HOST:PORT or Unix socket path to listen on; an address that other hosts can reach needs --tls or --insecure")
	f.StringVar(&s.tls, "tls", "", "directory with ca-cert.pem, server-cert.pem and server-key.pem; clients must then use TLS with a certificate from this CA")
	s.addInsecure(f)
}

// fileName returns the name of a file that belongs to the service at this address.
func (s *service) fileName(extension string) string {
	return s.name + "-" + strings.NewReplacer("/", "-", ":", "-").Replace(s.address) + extension
}

// open listens. dirs are the directories of the service's state, and earlier is one that has state of 0.10.0 or earlier, or is empty.
func (s *service) open(dirs []string, earlier string, log *slog.Logger) (net.Listener, error) {
	name := s.fileName(".insecure")
	var waivers []string
	if dir := systemdState(); dir != "" {
		waivers = []string{filepath.Join(dir, upgradedFile), filepath.Join(dir, name)}
	}
	for _, dir := range dirs {
		waivers = append(waivers, filepath.Join(dir, name))
	}
	if i := slices.IndexFunc(waivers, isFile); i >= 0 {
		earlier = filepath.Dir(waivers[i])
	}
	waived := earlier != "" && s.tls == "" && !s.insecure
	ln, err := s.listen(s.tls != "" || waived)
	if err != nil {
		return nil, err
	}
	var keep string
	if waived {
		keep = filepath.Join(earlier, name)
		log.Warn(fmt.Sprintf("this %s is open, as it was before the upgrade, and gives %s to anybody who can connect: add --tls to close it, or --insecure to keep it open; "+
			"on a loopback address or a Unix socket, you can also close it by deleting the waiver and restarting", s.name, s.exposes), "waiver", keep)
		if err := atomicfile.Write(keep, 0o600); err != nil && !isFile(keep) {
			log.Error("the waiver can't be saved, so the next start may need --tls or --insecure", "error", err)
			return ln, nil
		}
	}
	for _, path := range waivers {
		if path != keep && isFile(path) && os.Remove(path) != nil {
			log.Warn("an obsolete waiver can't be removed", "waiver", path)
		}
	}
	return ln, nil
}

// systemdState returns the state directory that systemd has given to this process, or "".
func systemdState() string {
	dir, _, _ := strings.Cut(os.Getenv("STATE_DIRECTORY"), ":")
	return dir
}

func socketPath(address string) (path string, isSocket bool) {
	path, isSocket = strings.CutPrefix(address, "unix:")
	return path, isSocket || strings.HasPrefix(path, "/")
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}
