// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"bufio"
	"context"
	byteorder "encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/host/certs"
	"tandem/host/etcd"
	"tandem/host/site"
	"tandem/host/snapshot"
	"tandem/node"
)

// rack is a lab with a store and two or three machines. All its files are in memory. Each machine
// has its disks and snapshots on file systems that can be shrunk.
type rack struct {
	*lab
	layout
	servers []string
	etcd    *etcd.Server // if it is not embedded
}

type layout struct {
	machines []string
	embedded bool // The machines are the members of etcd.
}

// layouts mostly have an external etcd of one member, with which a cluster needs far less CPU time.
var layouts = []layout{
	{[]string{"a", "b", rackWitness}, true},
	{[]string{"a", "b"}, false},
	{[]string{"a", "b", "c"}, false},
	{[]string{"a", "b"}, false},
	{[]string{"a", "b", "c"}, false},
	{[]string{"a", "b", "c"}, true},
	{[]string{"a", "b"}, false},
	{[]string{"a", "b", "c"}, false},
	{[]string{"a", "b"}, false},
	{[]string{"a", "b", "c"}, false},
}

const (
	rackStore   = "nbd://10.99.0.1:10809/"
	rackWitness = "w"
	rackRoom    = 1 << 30 // bytes that are free on a file system that is not full
)

// rackVolumes are the directories of a machine's state that have a file system of their own.
var rackVolumes = []string{"disks", "snapshots"}

// frugal saves the CPU time that idle daemons spend on spinning threads and on collecting garbage.
var frugal = []string{"GOMAXPROCS=1", "GOGC=400"}

func newRack(t *testing.T, l layout) *rack {
	r := &rack{layout: l, servers: slices.DeleteFunc(slices.Clone(l.machines), func(m string) bool { return m == rackWitness })}
	r.lab = newLab(t, r.machines...)
	r.mount(r.dir)
	t.Cleanup(func() {
		for _, m := range append([]string{labWorld}, r.machines...) {
			r.crash(m)
		}
		if r.etcd != nil {
			r.etcd.Close()
		}
		_ = os.RemoveAll(r.dir) // This frees the memory even if other labs' processes have copies of the mounts.
		r.must(unix.Unmount(r.dir, unix.MNT_DETACH))
	})
	r.must(os.Mkdir(r.path("store"), 0o755))
	r.start(labWorld, "store", "--listen", "10.99.0.1:10809", "--dir", r.path("store"))
	for _, m := range r.machines {
		for _, volume := range rackVolumes {
			r.mount(r.path(m, "state", volume))
		}
		r.powerOn(m)
	}
	return r
}

// newEtcd starts an empty external etcd, if the layout has one, and returns the flags of cluster init for it.
func (r *rack) newEtcd() string {
	if r.embedded {
		return ""
	}
	if r.etcd != nil {
		r.etcd.Close()
	}
	r.must(os.RemoveAll(r.path("etcd")))
	ca, err := certs.NewCA("etcd")
	r.must(err)
	r.must(errors.Join(ca.Save(r.path("etcd")), ca.SaveHost(r.path("etcd"), "etcd", net.IPv4(10, 99, 0, 1))))
	c := etcd.ServerConfig{Name: "etcd", Dir: r.path("etcd", "data"), Client: "https://10.99.0.1:2379", Peer: "https://10.99.0.1:2380", Members: "etcd=https://10.99.0.1:2380",
		CA: r.path("etcd", "ca.pem"), Cert: r.path("etcd", "etcd.pem"), Key: r.path("etcd", "etcd.key"), Log: r.path("etcd", "log")}
	r.must(r.inside(labWorld, func() (err error) { r.etcd, err = etcd.Serve(r.t.Context(), c); return err }))
	return fmt.Sprintf("--etcd %s --etcd-ca %s --etcd-cert %s --etcd-key %s", c.Client, c.CA, c.Cert, c.Key)
}

func (r *rack) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rack) mount(dir string) {
	r.must(os.MkdirAll(dir, 0o711))
	r.must(unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprint("mode=711,size=", rackRoom)))
}

// leaveFree resizes a machine's volumes, so that each has so many bytes free.
func (r *rack) leaveFree(machine string, free uint64) {
	for _, volume := range rackVolumes {
		dir := r.path(machine, "state", volume)
		r.until("resizing "+dir, patience, func() bool { // It fails if a file has grown meanwhile.
			var fsys unix.Statfs_t
			r.must(unix.Statfs(dir, &fsys))
			size := max((fsys.Blocks-fsys.Bfree)*uint64(fsys.Bsize)+free, 1) // 0 would mean no limit
			return unix.Mount("", dir, "", unix.MS_REMOUNT, fmt.Sprint("size=", size)) == nil
		})
	}
}

func (r *rack) address(machine string) string {
	return fmt.Sprint("10.99.0.", 11+slices.Index(r.machines, machine))
}

func (r *rack) powerOn(machine string) {
	dirs := []string{"--state", r.path(machine, "state"), "--run", r.path(machine, "run")}
	if machine == rackWitness {
		r.startWith(frugal, machine, append([]string{"witness"}, dirs...)...)
	} else {
		r.startWith(frugal, machine, append([]string{"node", "--user", replicaUser, "--memory", "4G"}, dirs...)...)
	}
	r.until("the daemon of "+machine, patience, func() bool { _, err := os.Stat(r.path(machine, "run", node.Socket)); return err == nil })
}

// powerOff stops all processes of machines before it kills any, so that none sees another end.
func (r *rack) powerOff(machines ...string) {
	for _, m := range machines {
		for _, pid := range r.pids(m) {
			_ = unix.Kill(pid, unix.SIGSTOP) // It may have ended.
		}
	}
	for _, m := range machines {
		r.crash(m)
		r.must(os.RemoveAll(r.path(m, "run")))
	}
}

// erase empties the state of a machine that is off, and its volumes too if they are named.
func (r *rack) erase(machine string, volumes ...string) {
	for _, dir := range append([]string{""}, volumes...) {
		entries, err := os.ReadDir(r.path(machine, "state", dir))
		r.must(err)
		for _, e := range entries {
			if dir != "" || !slices.Contains(rackVolumes, e.Name()) {
				r.must(os.RemoveAll(r.path(machine, "state", dir, e.Name())))
			}
		}
	}
}

// relay passes a command's requests on to a daemon. The exit code is the same for all failures, but
// the API's status tells a refusal from trouble, such as a timeout, after which anything may be done.
type relay struct {
	http.Server
	troubled atomic.Bool
}

// relay listens in the rack's directory for the daemon of a machine.
func (r *rack) relay(machine string) *relay {
	y := &relay{}
	y.Handler = &httputil.ReverseProxy{
		Rewrite: func(q *httputil.ProxyRequest) { q.Out.URL.Scheme, q.Out.URL.Host = "http", "node" },
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("unix", r.path(machine, "run", node.Socket))
		}},
		ModifyResponse: func(a *http.Response) error {
			if a.StatusCode >= http.StatusInternalServerError {
				y.troubled.Store(true)
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) {
			y.troubled.Store(true)
			w.WriteHeader(http.StatusBadGateway)
		},
		ErrorLog: log.New(io.Discard, "", 0),
	}
	_ = os.Remove(r.path(node.Socket)) // of the last command
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: r.path(node.Socket)})
	r.must(err)
	listener.SetUnlinkOnClose(false)
	go func() { _ = y.Serve(listener) }() // until Close
	return y
}

// holdings reads the stamps in all files of disks and snapshots.
func (r *rack) holdings() holdings {
	h := holdings{disks: map[string]map[string]stamps{}, snapshots: map[snapshotOf]map[string][]*stamps{}}
	addDisk := func(address, machine, path string) {
		if s := stampsIn(path); s != nil {
			entry(h.disks, address)[machine] = *s
		}
	}
	exports, _ := filepath.Glob(r.path("store", "*.raw"))
	for _, path := range exports {
		addDisk(rackStore+strings.TrimSuffix(filepath.Base(path), ".raw"), labWorld, path)
	}
	for _, m := range r.servers {
		for _, vm := range subdirectories(r.path(m, "state", "disks")) {
			dir := site.DiskDir(r.path(m, "state", "disks", vm))
			files, _ := dir.List()
			for address := range files {
				addDisk(address, m, dir.Resolve(address))
			}
		}
		for _, vm := range subdirectories(r.path(m, "state", "snapshots")) {
			for _, name := range snapshot.Names(r.path(m, "state", "snapshots", vm)) {
				copies := entry(h.snapshots, snapshotOf{vm, name})
				for i := range drives {
					copies[m] = append(copies[m], stampsIn(r.path(m, "state", "snapshots", vm, fmt.Sprint(name, ".disk", i))))
				}
			}
		}
	}
	return h
}

func subdirectories(dir string) (names []string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names
}

// entry returns an inner map, which it makes if there is none.
func entry[K comparable, V any](outer map[K]map[string]V, key K) map[string]V {
	if outer[key] == nil {
		outer[key] = map[string]V{}
	}
	return outer[key]
}

// stampsIn reads the stamps in the file of a disk. It returns nil if the file cannot be read.
func stampsIn(path string) *stamps {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	var s stamps
	for i := range s {
		var word [8]byte
		if _, err := f.ReadAt(word[:], int64(i)<<20); err != nil {
			return nil
		}
		s[i] = stamp(byteorder.LittleEndian.Uint64(word[:]))
	}
	return &s
}

// guestAnswer is an answer of machinetest's stamp.c.
type guestAnswer struct {
	flushed bool
	drives  [drives]stamps
}

// unreadable is what the guest reports for an empty drive, and after an I/O error.
const unreadable stamp = 1

// askGuest types a request on a guest's console. typed is false if the guest cannot have seen it.
func askGuest(ctx context.Context, c *node.Client, vm string, request byte, n stamp) (a *guestAnswer, typed bool) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	con, err := c.Console(ctx, vm, false)
	if err != nil {
		return nil, false
	}
	context.AfterFunc(ctx, func() { con.Close() })
	fmt.Fprintf(con, "%c%d\n", request, n)
	for in := bufio.NewReader(con); ; {
		line, err := in.ReadString('\n')
		if err != nil {
			return nil, true
		}
		if numbers, ours := strings.CutPrefix(line, fmt.Sprintf("=%d ", n)); ours {
			a = &guestAnswer{}
			fields := []any{&a.flushed}
			for i := range drives * places {
				fields = append(fields, &a.drives[i/places][i%places])
			}
			if _, err := fmt.Sscan(numbers, fields...); err == nil {
				return a, true
			}
		}
	}
}
