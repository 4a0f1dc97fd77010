// SPDX-License-Identifier: Apache-2.0

package datapath

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"tandem/internal/core/vswitch"
	"tandem/internal/host/route"
	"tandem/internal/host/tap"
)

const endpointName = "tandem-door"

// MaxFrame is the size of the largest frame that passes the tunnel endpoint, with its header.
const MaxFrame = tap.HeaderLen + vswitch.MaxFrame

// endpoint is the tap device tandem-door, this server's end of the tunnel between the servers. The daemon reads from it the packets
// that must go to other servers, and writes to it those that come from them. Each frame begins with virtio's net header, so a
// large TCP segment crosses the tunnel in one piece. The device exists only while the cluster has a routed card.
type endpoint struct {
	mu      sync.Mutex
	changed sync.Cond
	file    *os.File // nil while it is shut
	ended   bool
}

func newEndpoint() *endpoint {
	e := &endpoint{}
	e.changed.L = &e.mu
	return e
}

func (e *endpoint) open() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.file != nil {
		return nil
	}
	file, err := tap.OpenFile(tap.Config{Name: endpointName, MAC: route.GatewayMAC})
	if err != nil {
		return fmt.Errorf("make the device for packets of other servers: %w", err)
	}
	e.file = file
	e.changed.Broadcast()
	return nil
}

func (e *endpoint) shut() { e.drop(e.current(false)) }

// drop closes a file of the tunnel endpoint, unless another has replaced it.
func (e *endpoint) drop(file *os.File) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if file != nil && file == e.file {
		e.file.Close()
		e.file = nil
	}
}

func (e *endpoint) end() {
	e.shut()
	e.mu.Lock()
	defer e.mu.Unlock()
	e.ended = true
	e.changed.Broadcast()
}

func (e *endpoint) current(wait bool) *os.File {
	e.mu.Lock()
	defer e.mu.Unlock()
	for wait && e.file == nil && !e.ended {
		e.changed.Wait()
	}
	return e.file
}

// Read waits for a frame that has to go to another server. It fails only after Close.
func (e *endpoint) Read(frame []byte) (int, error) {
	for file := e.current(true); file != nil; file = e.current(true) {
		n, err := file.Read(frame)
		if err == nil {
			return n, nil
		}
		e.drop(file) // somebody has deleted the device, and Keep makes it again
	}
	return 0, os.ErrClosed
}

// Write hands a frame from another server to the tunnel endpoint's filter.
func (e *endpoint) Write(frame []byte) (int, error) {
	if file := e.current(false); file != nil {
		return file.Write(frame)
	}
	return 0, errors.New("this server knows of no routed card")
}
