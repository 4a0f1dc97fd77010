// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"tandem/client"
	"tandem/internal/cluster/node/local"
	"tandem/internal/host"
)

// cluster is what the daemon has said. The checks share it, so that each knows what it could not find out.
type cluster struct {
	running bool
	info    client.Info
	silence error // why the daemon has not answered, although it should

	hosts   []client.NodeInfo
	vms     []client.VMInfo
	unknown error // why those two lists are missing; nil if this host is in no cluster
}

const (
	asRoot    = "run tandem doctor as root"
	fixDaemon = "fix what the check of the daemon reports, and run tandem doctor again"
)

var errStopped = errors.New("not running, although this host is in a cluster")

func (d *Doctor) askDaemon(ctx context.Context) (c cluster) {
	if c.running, c.silence = d.findDaemon(); c.running {
		ctx, stop := context.WithTimeout(ctx, doctorTimeout)
		defer stop()
		daemon := client.NewClient(d.Run)
		var noHosts, noVMs error
		var asking sync.WaitGroup
		asking.Go(func() { c.hosts, noHosts = daemon.Nodes(ctx) })
		asking.Go(func() { c.vms, noVMs = daemon.VMs(ctx) })
		c.info, c.silence = daemon.Info(ctx)
		asking.Wait()
		if c.info.Name != "" && cmp.Or(noHosts, noVMs) != nil {
			c.hosts, c.vms, c.unknown = nil, nil, errors.New("the daemon can't read the cluster's records")
		}
	}
	if c.silence != nil {
		c.hosts, c.vms, c.unknown = nil, nil, errors.New("the daemon could not be asked")
	}
	return c
}

// findDaemon reports whether the daemon has a socket. If it has none, the error says why there may be a cluster nevertheless.
func (d *Doctor) findDaemon() (bool, error) {
	_, err := os.Stat(filepath.Join(d.Run, "node.sock"))
	if err == nil || errors.Is(err, os.ErrPermission) {
		return err == nil, err
	}
	switch _, err = os.Stat(filepath.Join(d.State, local.SettingsFile)); {
	case err == nil:
		return false, errStopped
	case errors.Is(err, os.ErrPermission):
		return false, err
	}
	return false, nil
}

// unchecked returns a warning if a check lacks the cluster's hosts and VMs.
func (c cluster) unchecked(what string) (fs findings) {
	if c.unknown != nil {
		fs.unchecked(what, c.unknown, fixDaemon)
	}
	return fs
}

// server returns this host's name if it is a server of a cluster, or else "".
func (c cluster) server() string {
	if at := slices.IndexFunc(c.hosts, func(h client.NodeInfo) bool { return h.Self && !h.Witness }); at >= 0 {
		return c.hosts[at].Name
	}
	return ""
}

func (d *Doctor) daemon(context.Context) (grade, found, remedy string) {
	switch i, err := d.cluster.info, d.cluster.silence; {
	case errors.Is(err, os.ErrPermission) && !d.cluster.running:
		return gradeWarning, "could not be checked (" + host.Why(err).Error() + ")", asRoot
	case err != nil:
		return GradeFailure, err.Error(), "start tandem node (systemctl start tandem-node), and see its diagnostics (journalctl -u tandem-node)"
	case !d.cluster.running:
		return gradeOK, "not running; only clusters need the daemon", ""
	case i.Name == "":
		return gradeWarning, "running, but not in a cluster", "tandem cluster init --address ADDRESS on the first host, tandem cluster join on others"
	case i.Trouble != "" && i.Heard < i.Voters:
		return GradeFailure, i.Trouble, "check that the other hosts of the cluster are up and reachable"
	case i.Trouble != "":
		return GradeFailure, i.Trouble, "follow the advice in that message; tandem events and journalctl -u tandem-node may show more"
	case d.cluster.unknown != nil:
		return GradeFailure, d.cluster.unknown.Error(), "run tandem status, and see the daemon's diagnostics (journalctl -u tandem-node)"
	default:
		return gradeOK, fmt.Sprintf("%s of cluster %s, etcd reached", i.Name, i.Cluster), ""
	}
}

func (d *Doctor) ports(context.Context) (grade, found, remedy string) {
	if d.cluster.info.Name != "" {
		return gradeOK, "in use by the daemon", ""
	}
	var fs findings
	for p := d.Port; p < d.Port+3; p++ {
		switch ln, err := net.Listen("tcp", ":"+strconv.Itoa(p)); {
		case err == nil:
			ln.Close()
		case d.cluster.silence != nil: // The daemon itself may have the port.
			fs.unchecked("their owner", d.cluster.unknown, fixDaemon)
		default:
			fs.add(gradeWarning, "stop what uses it (ss -ltnp), or choose others with --port of tandem cluster init or join", "port %d: %v", p, cause(err))
		}
	}
	if len(fs) == 0 {
		fs.add(gradeOK, "", "%d to %d are free for a daemon", d.Port, d.Port+2)
	}
	return fs.merge()
}

// cause is the system's part of a network error.
func cause(err error) error {
	var e unix.Errno
	if errors.As(err, &e) {
		return e
	}
	return err
}
