// SPDX-License-Identifier: Apache-2.0

package wiring

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"tandem/internal/core/vswitch"
	"tandem/internal/host/route"
	"tandem/internal/host/tap"
)

const doorName = "tandem-door"

// MaxFrame is the size of the largest frame that passes the door, with its header.
const MaxFrame = tap.HeaderLen + vswitch.MaxFrame

// door is the tap device tandem-door, this server's end of the tunnel between the servers. The daemon reads from it the packets
// that must go to other servers, and writes to it those that come from them. Each frame begins with virtio's net header, so a
// large TCP segment crosses the tunnel in one piece. The device exists only while the cluster has a routed card.
type door struct {
	mu      sync.Mutex
	changed sync.Cond
	file    *os.File // nil while it is shut
	ended   bool
}

func newDoor() *door {
	d := &door{}
	d.changed.L = &d.mu
	return d
}

func (d *door) open() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.file != nil {
		return nil
	}
	file, err := tap.OpenFile(tap.Config{Name: doorName, MAC: route.GatewayMAC})
	if err != nil {
		return fmt.Errorf("make the device for packets of other servers: %w", err)
	}
	d.file = file
	d.changed.Broadcast()
	return nil
}

func (d *door) shut() { d.drop(d.current(false)) }

// drop closes a file of the door, unless another has replaced it.
func (d *door) drop(file *os.File) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if file != nil && file == d.file {
		d.file.Close()
		d.file = nil
	}
}

func (d *door) end() {
	d.shut()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ended = true
	d.changed.Broadcast()
}

func (d *door) current(wait bool) *os.File {
	d.mu.Lock()
	defer d.mu.Unlock()
	for wait && d.file == nil && !d.ended {
		d.changed.Wait()
	}
	return d.file
}

// Read waits for a frame that has to go to another server. It fails only after Close.
func (d *door) Read(frame []byte) (int, error) {
	for file := d.current(true); file != nil; file = d.current(true) {
		n, err := file.Read(frame)
		if err == nil {
			return n, nil
		}
		d.drop(file) // somebody has deleted the device, and Keep makes it again
	}
	return 0, os.ErrClosed
}

// Write hands a frame from another server to the door's filter.
func (d *door) Write(frame []byte) (int, error) {
	if file := d.current(false); file != nil {
		return file.Write(frame)
	}
	return 0, errors.New("this server knows of no routed card")
}
