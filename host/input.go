// SPDX-License-Identifier: Apache-2.0

package host

import "slices"

// Input is a descriptor that the loop reads itself, and whose data is urgent: it ends a wait, and
// a busy guest's slices. Unlike a watched descriptor, it may be left unread for a while, for it
// ends no further wait until it is Drained. Its methods are for the loop's own goroutine.
type Input struct {
	w     *Waker
	fd    int
	ready bool
}

// Input begins to watch a descriptor as an Input.
func (w *Waker) Input(fd int) *Input {
	in := &Input{w: w, fd: fd, ready: true}
	w.inputs = append(w.inputs, in)
	if w.ring != nil {
		w.ring.Watch(fd)
	}
	return in
}

// Ready reports whether there may be something to read. It makes no system call.
func (in *Input) Ready() bool {
	news, known := in.w.News(in.fd, true)
	in.ready = in.ready || news || !known
	return in.ready
}

// Drained says that a read has found nothing.
func (in *Input) Drained() { in.ready = false }

// Close must come before the descriptor is closed.
func (in *Input) Close() {
	w := in.w
	w.inputs = slices.DeleteFunc(w.inputs, func(other *Input) bool { return other == in })
	if w.ring != nil {
		w.ring.Unwatch(in.fd)
	}
}
