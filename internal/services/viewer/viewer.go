// SPDX-License-Identifier: Apache-2.0

// Package viewer carries a VM's screen from its primary to the people who watch it, and their keys
// and mouse back.
//
//	replica ─ Hub ═══ stream ═══ Session ─ vnc, or a PNG
//	               ╚═ stream ═══ the dashboard (web/static/display.js)
//
// The stream has no state that outlives a connection, so a viewer follows a failover by connecting
// to the new primary. The Hub sends an update only when asked, so a slow viewer skips pictures and
// an absent one costs nothing. docs/internals/formats.md specifies the stream.
//
// # Why does a picture of the screen wait for the backup?
//
// A person who reads "installation complete" acts on it, so a picture is an output. The machine does not emit pictures,
// because then the log would depend on who watches. The primary draws one on request, logs a Clock entry at that step,
// and shows the picture when the backup has acknowledged that entry.
//
// # Why compare pictures, instead of tracking writes to video memory?
//
// Tracking would slow down every guest that draws, and would miss changes of the palette, the font and the mode.
// Comparing costs nothing while nobody watches, and runs outside the guest's thread.
package viewer

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"errors"
	"fmt"
	"image"
	"io"
	"time"

	"tandem/internal/machine/event"
	"tandem/internal/machine/screen"
)

// message is what a viewer sends: a kind, and its arguments.
type message [8]byte

// The kinds of message.
const (
	askMessage     = 1 // for an update: once the screen has changed or, if byte 1 is not 0, at once
	keyMessage     = 2 // down, code
	pointerMessage = 3 // buttons, wheel, a zero, x, y
)

// beatEvery is how often a Hub sends an empty frame, to show that its host is alive.
const beatEvery = time.Second

// maxFrame is the size of the largest update, with a margin for pixels that don't compress.
const maxFrame = screen.MaxWidth*screen.MaxHeight*screen.PixelSize + 1<<20

var be = binary.BigEndian

func flag(b bool) byte {
	if b {
		return 1
	}
	return 0
}

func inputMessage(in event.Input) (m message) {
	switch in := in.(type) {
	case event.Key:
		m[0], m[1] = keyMessage, flag(in.Down)
		be.PutUint16(m[2:], in.Code)
	case event.Pointer:
		m[0], m[1], m[2] = pointerMessage, in.Buttons, byte(in.Wheel)
		be.PutUint16(m[4:], in.X)
		be.PutUint16(m[6:], in.Y)
	}
	return m
}

// input returns the key or the pointer in a message, or nil if it has no valid one.
func (m message) input() event.Input {
	k := event.Key{Code: be.Uint16(m[2:]), Down: m[1] != 0}
	p := event.Pointer{Buttons: m[1], Wheel: int8(m[2]), X: be.Uint16(m[4:]), Y: be.Uint16(m[6:])}
	switch {
	case m[0] == keyMessage && k.Valid():
		return k
	case m[0] == pointerMessage && p.Valid():
		return p
	}
	return nil
}

// size and place are the headers of an update and of each of its rectangles.
type (
	size  struct{ Width, Height, Rectangles uint16 }
	place struct{ X, Y, Width, Height uint16 }
)

// encoder makes the frames of one stream.
type encoder struct {
	frame bytes.Buffer
	z     *zlib.Writer
}

// update returns a frame with some rectangles of a picture. It is valid until the next call.
func (e *encoder) update(p *screen.Picture, changed []image.Rectangle) []byte {
	e.frame.Reset()
	e.frame.Write(make([]byte, 4))
	if e.z == nil {
		e.z, _ = zlib.NewWriterLevel(nil, zlib.BestSpeed) // the level is valid
	}
	e.z.Reset(&e.frame) // writes to a buffer can't fail
	_ = binary.Write(e.z, be, size{uint16(p.Width), uint16(p.Height), uint16(len(changed))})
	for _, r := range changed {
		_ = binary.Write(e.z, be, place{uint16(r.Min.X), uint16(r.Min.Y), uint16(r.Dx()), uint16(r.Dy())})
		for y := r.Min.Y; y < r.Max.Y; y++ {
			_, _ = e.z.Write(Span(p, r, y))
		}
	}
	_ = e.z.Close()
	be.PutUint32(e.frame.Bytes(), uint32(e.frame.Len()-4))
	return e.frame.Bytes()
}

var errBadUpdate = errors.New("the VM's host sent an invalid picture")

// readFrame returns the next update, and skips empty frames.
func readFrame(in io.Reader) ([]byte, error) {
	var n uint32
	for n == 0 {
		if err := binary.Read(in, be, &n); err != nil {
			return nil, err
		}
	}
	if n > maxFrame {
		return nil, fmt.Errorf("%w: it has %d bytes", errBadUpdate, n)
	}
	var frame bytes.Buffer
	_, err := io.CopyN(&frame, in, int64(n))
	return frame.Bytes(), err
}

// apply draws an update into a picture.
func apply(p *screen.Picture, update []byte) error {
	z, err := zlib.NewReader(bytes.NewReader(update))
	if err != nil {
		return errBadUpdate
	}
	var s size
	if binary.Read(z, be, &s) != nil || s.Width == 0 || s.Height == 0 || s.Width > screen.MaxWidth || s.Height > screen.MaxHeight {
		return errBadUpdate
	}
	p.Resize(int(s.Width), int(s.Height))
	for range s.Rectangles {
		var at place
		if binary.Read(z, be, &at) != nil {
			return errBadUpdate
		}
		r := image.Rect(0, 0, int(at.Width), int(at.Height)).Add(image.Pt(int(at.X), int(at.Y)))
		if r.Empty() || !r.In(Bounds(p)) {
			return errBadUpdate
		}
		for y := r.Min.Y; y < r.Max.Y; y++ {
			if _, err := io.ReadFull(z, Span(p, r, y)); err != nil {
				return errBadUpdate
			}
		}
	}
	return nil
}
