// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"tandem/client"
	"tandem/internal/base/async"
)

// The longest round trips that get no warning.
const (
	farthestServer  = 25 * time.Millisecond // 20 ms and its jitter, which is what has been tested
	farthestWitness = 50 * time.Millisecond // a tenth of etcd's election timeout
)

// distance is the round trip to another machine of the cluster.
type distance struct {
	name    string
	witness bool // that machine is one, or this one is
	trip    time.Duration
	err     error
}

// distances measures the round trip to each other machine, at the address that its copies and its etcd use.
func (d *Doctor) distances(ctx context.Context) (grade, found, remedy string) {
	if d.cluster.unknown != nil {
		return d.cluster.unchecked("the other machines").merge()
	}
	ctx, stop := context.WithTimeout(ctx, doctorTimeout)
	defer stop()
	hosts := slices.Clone(d.cluster.hosts)
	onWitness := slices.ContainsFunc(hosts, func(h client.NodeInfo) bool { return h.Self && h.Witness })
	hosts = slices.DeleteFunc(hosts, func(h client.NodeInfo) bool { return h.Self })
	return judgeDistances(async.Map(hosts, func(h client.NodeInfo) distance {
		trip, err := roundTrip(ctx, cmp.Or(h.Join, net.JoinHostPort(h.Address, strconv.Itoa(d.Port))))
		return distance{h.Name, onWitness || h.Witness, trip, err}
	}))
}

// roundTrip returns the shortest of a few TCP handshakes. A refusal takes one round trip too.
func roundTrip(ctx context.Context, address string) (time.Duration, error) {
	var trips []time.Duration
	dialer := net.Dialer{Timeout: time.Second}
	for range 3 {
		began := time.Now()
		conn, err := dialer.DialContext(ctx, "tcp", address)
		trips = append(trips, time.Since(began))
		if err == nil {
			_ = conn.Close() // nothing was sent
		} else if !errors.Is(err, unix.ECONNREFUSED) {
			return 0, err
		}
	}
	return slices.Min(trips), nil
}

func judgeDistances(list []distance) (grade, found, remedy string) {
	if len(list) == 0 {
		return gradeSkipped, "not measured: no other machine of a cluster is known", ""
	}
	var told, remedies []string
	for _, x := range list {
		if x.err != nil {
			told = append(told, x.name+" does not answer")
			remedies = append(remedies, "check that "+x.name+" is up, and that no firewall drops the daemon's ports")
			continue
		}
		told = append(told, fmt.Sprintf("%.1f ms to %s", 1000*x.trip.Seconds(), x.name))
		switch {
		case x.witness && x.trip > farthestWitness:
			remedies = append(remedies, fmt.Sprintf("keep the witness within %d ms of the servers: a failover may wait for it, and etcd may lose its leader", farthestWitness.Milliseconds()))
		case !x.witness && x.trip > farthestServer:
			remedies = append(remedies, "keep the servers within 20 ms of each other: every answer of a protected VM waits for one round trip")
		}
	}
	grade = gradeOK
	if len(remedies) > 0 {
		grade = gradeWarning
	}
	return grade, strings.Join(told, ", "), strings.Join(slices.Compact(remedies), "; ")
}
