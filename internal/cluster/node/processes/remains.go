// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/url"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/core/replay"
	"tandem/internal/host/control"
	"tandem/internal/host/tap"
)

// The daemon holds duplicates of a copy's file descriptors (control.Remains). So the taps of a killed primary keep collecting
// frames, which the daemon passes on to the backups, and a copy's memory stays available for the next backup (kept.go).

// passOnTime is how long a dead primary's taps are read. By then the LAN has learned the new port, or clients have repeated their frames.
const passOnTime = 250 * time.Millisecond

// remains is what the daemon holds of one process.
type remains struct {
	role   string // in which the process was asked
	memory *os.File
	conn   net.Conn
	closed chan struct{} // is closed once the taps are closed
}

// holdRemains asks a process that has a machine for its descriptors, once in each role.
func (tb *Table) holdRemains(p *process, st control.Status) {
	if st.Machine == 0 || st.Role == p.remains.role {
		return
	}
	found, conn, err := control.AskRemains(p.file("control.sock"))
	if errors.Is(err, control.ErrNoRemains) {
		p.remains.role = st.Role
	}
	if err != nil {
		return
	}
	p.remains.release()
	closed := make(chan struct{})
	p.remains = remains{role: st.Role, memory: os.NewFile(uintptr(found.Memory), "guest memory"), conn: conn, closed: closed}
	go func() { // release waits for it
		defer close(closed)
		_, err := conn.Read(make([]byte, 1))
		if errors.Is(err, io.EOF) && len(found.Taps) > 0 && control.LoadResult(p.file("result.json")).End == control.EndKilled {
			tb.passOn(p.VM, found.Taps)
		}
		conn.Close()
		for _, t := range found.Taps {
			_ = unix.Close(t.FD)
		}
	}()
}

// release closes all descriptors. The names of the taps are free afterwards.
func (r *remains) release() {
	if r.conn != nil {
		r.conn.Close()
		<-r.closed
	}
	r.memory.Close()
	*r = remains{}
}

func (tb *Table) passOn(vm string, taps []control.RemainingTap) {
	ctx, cancel := context.WithTimeout(context.Background(), passOnTime)
	defer cancel()
	var work sync.WaitGroup
	defer work.Wait()
	var queues []chan []byte
	for _, h := range tb.backupHosts(vm) {
		queue := make(chan []byte, 64)
		queues = append(queues, queue)
		work.Go(func() { tb.sendFrames(ctx, h, vm, queue) })
	}
	for _, t := range taps {
		work.Go(func() { readFrames(ctx, t, queues) })
	}
}

// backupHosts lists the hosts of a VM's backups. It uses the last status instead of asking etcd, because the guest's clients are
// waiting.
func (tb *Table) backupHosts(vm string) (hosts []client.Node) {
	view := cmp.Or(tb.health.View.Load(), &judge.View{})
	for _, i := range view.VMs {
		for _, h := range view.Nodes {
			if i.Name == vm && slices.ContainsFunc(i.Backups(), func(b *client.CopyInfo) bool { return b.Node == h.Name }) {
				hosts = append(hosts, h)
			}
		}
	}
	return hosts
}

func readFrames(ctx context.Context, t control.RemainingTap, queues []chan []byte) {
	for orphan := tap.Adopt(t.FD); orphan != nil && ctx.Err() == nil; time.Sleep(time.Millisecond) {
		batch := replay.AppendRelayed(nil, t.Slot, orphan.Unicasts(t.VLAN))
		if len(batch) == 0 {
			continue
		}
		for _, queue := range queues {
			select {
			case queue <- batch:
			default: // a host that hangs must not hold up another
			}
		}
	}
}

func (tb *Table) sendFrames(ctx context.Context, to client.Node, vm string, queue <-chan []byte) {
	ps := peers.NewPeers(tb.local, tb.records)
	httpClient := ps.PeerClient(to, passOnTime)
	defer httpClient.CloseIdleConnections()
	for {
		select {
		case <-ctx.Done():
			return
		case batch := <-queue:
			_ = ps.AskBy(ctx, httpClient, to, "POST", "vms/"+url.PathEscape(vm)+"/frames", batch, nil) // a frame may be lost
		}
	}
}

// TakeFrames gives this host's copy of a VM the frames that another host has passed on.
func (tb *Table) TakeFrames(_ context.Context, vm string, batch []byte) (none struct{}, _ error) {
	for _, r := range tb.Replicas() {
		if r.VM == vm {
			return none, r.Client.PassOn(batch)
		}
	}
	return none, api.NotFound("copy", vm)
}
