// SPDX-License-Identifier: Apache-2.0

package datapath

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"tandem/internal/host/route"
	"tandem/internal/host/tap"
)

// streamDevice has another name than tunnel.Device, because a daemon of release 0.11 needs it, and can't end the tunnel process.
var streamDevice = tap.Config{Name: "tandem-door", MAC: route.GatewayMAC}

// endpoint takes the place of tunnel.Device while the daemon itself carries the frames, which it does only beside a server of release 0.11.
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
	file, err := tap.OpenFile(streamDevice)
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
