// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"
)

// listen opens a port, once the daemon before us has left it.
func listen(ctx context.Context, addr string) (l net.Listener, err error) {
	ctx, cancel := context.WithTimeout(ctx, goneTime)
	defer cancel()
	err = await(ctx, syscall.EADDRINUSE, func() (err error) { l, err = net.Listen("tcp", addr); return err })
	return l, err
}

// ports are those that a host of the cluster listens at, but for its copies'. The first one is any.
func (s *settings) ports() []string {
	list := []string{net.JoinHostPort(s.Address, "0")}
	if s.Embedded && !s.NoMember {
		list = append(list, s.at(0), s.at(1))
		if !s.Witness {
			list = append(list, s.joinAddr())
		}
	}
	return list
}

// errLacks is that this host has not got an address.
var errLacks = errors.New("is not an address of this host")

// free waits until the ports can be opened.
func (s *settings) free(ctx context.Context) error {
	for _, addr := range s.ports() {
		l, err := listen(ctx, addr)
		if errors.Is(err, syscall.EADDRNOTAVAIL) {
			return lacks(s.Address)
		}
		if err != nil {
			return err
		}
		l.Close()
	}
	return nil
}

func lacks(address string) error {
	return fmt.Errorf("%s %w, which has %s", address, errLacks, strings.Join(addresses(), ", "))
}

// addresses are those of this host that others may reach, or the loopback ones.
func addresses() (list []string) {
	all, _ := net.InterfaceAddrs()
	var loop []string
	for _, a := range all {
		switch n, ok := a.(*net.IPNet); {
		case !ok || n.IP.IsLinkLocalUnicast():
		case n.IP.IsLoopback():
			loop = append(loop, n.IP.String())
		default:
			list = append(list, n.IP.String())
		}
	}
	if len(list) == 0 {
		list = append(loop, "no other address")
	}
	return list
}

// free checks what an operator gave for a host that is about to become a member.
func (n *Node) free(ctx context.Context, s *settings) error {
	switch err := s.free(ctx); {
	case errors.Is(err, errLacks):
		return fmt.Errorf("%w: give one of these with --address", err)
	case err != nil:
		return fmt.Errorf("%w: free this port, or choose other ports with --port", err)
	}
	return nil
}

// awaitAddress waits for the address by which the cluster knows this host: after a power cut a
// network may be later than its hosts.
func (n *Node) awaitAddress(ctx context.Context, s *settings) error {
	defer n.hinder(nil)
	for said := ""; ; {
		err := s.free(ctx)
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, errLacks):
			return fmt.Errorf("%w: free this port, because the other hosts connect to it", err)
		}
		err = fmt.Errorf("%w; the cluster knows this host by that address, so the daemon is waiting for it: restore the address or, if it has "+
			"changed permanently, run tandem cluster remove %s on another host, then 'tandem cluster leave --yes' here, and join again",
			err, s.Name)
		n.hinder(err)
		if err.Error() != said {
			said = err.Error()
			n.opt.Log.Warn("this host can't take part in its cluster", "err", err)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(beatEvery):
		}
	}
}

// hinder says why this host is not in its cluster yet.
func (n *Node) hinder(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hindered = err
}
