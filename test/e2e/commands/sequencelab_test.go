// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package commands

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

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/cluster/etcd"
	"tandem/internal/host/site"
	"tandem/internal/host/snapshot"
	"tandem/test/lab"
)

// sequenceLab is a lab with a store and two or three machines. All its files are in memory. Each machine
// has its disks and snapshots on file systems that can be shrunk.
type sequenceLab struct {
	*lab.Lab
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
	{[]string{"a", "b", lab.Witness}, true},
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
	bedStore = "nbd://10.99.0.1:10809/"
	bedRoom  = 1 << 30 // bytes that are free on a file system that is not full
)

// bedVolumes are the directories of a machine's state that have a file system of their own.
var bedVolumes = []string{"disks", "snapshots"}

// frugal saves the CPU time that idle daemons spend on spinning threads and on collecting garbage.
var frugal = []string{"GOMAXPROCS=1", "GOGC=400"}

func newSequenceLab(t *testing.T, l layout) *sequenceLab {
	b := &sequenceLab{layout: l, servers: slices.DeleteFunc(slices.Clone(l.machines), func(m string) bool { return m == lab.Witness })}
	b.Lab = lab.New(t, b.machines...)
	b.NodeFlags = []string{"--memory", "4G"}
	b.mount(b.Dir)
	t.Cleanup(func() {
		for _, m := range append([]string{lab.World}, b.machines...) {
			b.Crash(m)
		}
		if b.etcd != nil {
			b.etcd.Close()
		}
		_ = os.RemoveAll(b.Dir) // This frees the memory even if other labs' processes have copies of the mounts.
		b.Must(unix.Unmount(b.Dir, unix.MNT_DETACH))
	})
	b.Must(os.Mkdir(b.Path("store"), 0o755))
	b.Start(lab.World, "store", "--listen", "10.99.0.1:10809", "--dir", b.Path("store"))
	for _, m := range b.machines {
		for _, volume := range bedVolumes {
			b.mount(b.Path(m, "state", volume))
		}
		b.Env[m] = frugal
		b.PowerOn(m)
	}
	return b
}

// newEtcd starts an empty external etcd, if the layout has one, and returns the flags of cluster init for it.
func (b *sequenceLab) newEtcd() string {
	if b.embedded {
		return ""
	}
	if b.etcd != nil {
		b.etcd.Close()
		// A child that any test has just forked has copies of the listeners until its exec.
		b.Until("the ports of etcd are free", time.Minute, func() bool {
			listeners, err := b.InWorld("ss", "-Hltn", "sport = :2379 or sport = :2380").Output()
			b.Must(err)
			return len(listeners) == 0
		})
	}
	b.Must(os.RemoveAll(b.Path("etcd")))
	ca, err := certs.NewCA("etcd")
	b.Must(err)
	b.Must(errors.Join(ca.Save(b.Path("etcd")), ca.SaveHost(b.Path("etcd"), "etcd", net.IPv4(10, 99, 0, 1))))
	c := etcd.ServerConfig{Name: "etcd", Dir: b.Path("etcd", "data"), Client: "https://10.99.0.1:2379", Peer: "https://10.99.0.1:2380", Members: "etcd=https://10.99.0.1:2380",
		CA: b.Path("etcd", "ca.pem"), Cert: b.Path("etcd", "etcd.pem"), Key: b.Path("etcd", "etcd.key"), Log: b.Path("etcd", "log")}
	b.Must(b.Inside(lab.World, func() (err error) { b.etcd, err = etcd.Serve(b.T.Context(), c); return err }))
	return fmt.Sprintf("--etcd %s --etcd-ca %s --etcd-cert %s --etcd-key %s", c.Client, c.CA, c.Cert, c.Key)
}

func (b *sequenceLab) mount(dir string) {
	b.Must(os.MkdirAll(dir, 0o711))
	b.Must(unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprint("mode=711,size=", bedRoom)))
}

// leaveFree resizes a machine's volumes, so that each has so many bytes free.
func (b *sequenceLab) leaveFree(machine string, free uint64) {
	for _, volume := range bedVolumes {
		dir := b.Path(machine, "state", volume)
		b.Until("resizing "+dir, lab.Patience, func() bool { // It fails if a file has grown meanwhile.
			var fsys unix.Statfs_t
			b.Must(unix.Statfs(dir, &fsys))
			size := max((fsys.Blocks-fsys.Bfree)*uint64(fsys.Bsize)+free, 1) // 0 would mean no limit
			return unix.Mount("", dir, "", unix.MS_REMOUNT, fmt.Sprint("size=", size)) == nil
		})
	}
}

// powerOff stops all processes of machines before it kills any, so that none sees another end.
func (b *sequenceLab) powerOff(machines ...string) {
	for _, m := range machines {
		for _, pid := range b.PIDs(m) {
			_ = unix.Kill(pid, unix.SIGSTOP) // It may have ended.
		}
	}
	for _, m := range machines {
		b.Crash(m)
		b.Must(os.RemoveAll(b.Path(m, "run")))
	}
}

// erase empties the state of a machine that is off, and its volumes too if they are named.
func (b *sequenceLab) erase(machine string, volumes ...string) {
	for _, dir := range append([]string{""}, volumes...) {
		entries, err := os.ReadDir(b.Path(machine, "state", dir))
		b.Must(err)
		for _, e := range entries {
			if dir != "" || !slices.Contains(bedVolumes, e.Name()) {
				b.Must(os.RemoveAll(b.Path(machine, "state", dir, e.Name())))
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

// relay listens in the lab's directory for the daemon of a machine.
func (b *sequenceLab) relay(machine string) *relay {
	y := &relay{}
	y.Handler = &httputil.ReverseProxy{
		Rewrite: func(q *httputil.ProxyRequest) { q.Out.URL.Scheme, q.Out.URL.Host = "http", "node" },
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("unix", b.Path(machine, "run", client.Socket))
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
	_ = os.Remove(b.Path(client.Socket)) // of the last command
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: b.Path(client.Socket)})
	b.Must(err)
	listener.SetUnlinkOnClose(false)
	go func() { _ = y.Serve(listener) }() // until Close
	return y
}

// holdings reads the stamps in all files of disks and snapshots.
func (b *sequenceLab) holdings() holdings {
	h := holdings{disks: map[string]map[string]stamps{}, snapshots: map[snapshotOf]map[string][]*stamps{}}
	addDisk := func(address, machine, path string) {
		if s := stampsIn(path); s != nil {
			entry(h.disks, address)[machine] = *s
		}
	}
	exports, _ := filepath.Glob(b.Path("store", "*.raw"))
	for _, path := range exports {
		addDisk(bedStore+strings.TrimSuffix(filepath.Base(path), ".raw"), lab.World, path)
	}
	for _, m := range b.servers {
		for _, vm := range subdirectories(b.Path(m, "state", "disks")) {
			dir := site.DiskDir(b.Path(m, "state", "disks", vm))
			files, _ := dir.List()
			for address := range files {
				addDisk(address, m, dir.Resolve(address))
			}
		}
		for _, vm := range subdirectories(b.Path(m, "state", "snapshots")) {
			for _, name := range snapshot.Names(b.Path(m, "state", "snapshots", vm)) {
				copies := entry(h.snapshots, snapshotOf{vm, name})
				for i := range drives {
					copies[m] = append(copies[m], stampsIn(b.Path(m, "state", "snapshots", vm, fmt.Sprint(name, ".disk", i))))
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
func askGuest(ctx context.Context, c *client.Client, vm string, request byte, n stamp) (a *guestAnswer, typed bool) {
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
