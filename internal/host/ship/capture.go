// SPDX-License-Identifier: Apache-2.0

package ship

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"

	"tandem/internal/core/history"
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
	"tandem/internal/services/archive"
)

// errBusy says that the primary can't fix a base just now.
var errBusy = errors.New("the primary is busy")

// pageHashes has a hash for each page of a guest's memory, and 0 for zeros. They spare the stage the pages that have not
// changed. The seed is secret, so a guest can't make two pages collide.
type pageHashes []uint64

var pageSeed = maphash.MakeSeed()

// capture receives a machine at one step. It touches only this host's disk, so that the primary never waits.
type capture struct {
	*attempt
	base  archive.Base
	shape history.Shape
	pages pageHashes          // nil until the base has begun
	files map[string]*scratch // by image
	exact event.Seq           // 0 until the primary has sent everything
	seen  event.Seq           // of the log
}

var capturedFiles = map[history.Kind]string{history.Head: archive.HeadImage, history.State: archive.StateImage, history.Entries: archive.LogImage}

// capture asks for the base, with the blocks that are left after the entries up to last.
func (a *attempt) capture(ctx context.Context, todo []history.Extent, last event.Seq) (*capture, error) {
	c := &capture{attempt: a, files: map[string]*scratch{}, seen: last}
	a.wantsLog.Store(true)
	defer func() {
		for a.wantsLog.Store(false); len(a.answers) > 0; {
			<-a.answers
		}
	}()
	err := a.conn.Send(history.Message{Kind: history.Take, Base: a.number, Seq: last, Data: history.EncodeExtents(todo)})
	for err == nil && (c.exact == 0 || c.seen < c.exact) { // the log shows that no failover can discard the base
		var m history.Message
		if m, err = a.next(ctx); err == nil {
			err = c.take(ctx, m)
		}
	}
	return c, err
}

func (c *capture) close() {
	for _, f := range c.files {
		f.close()
	}
}

func (c *capture) take(ctx context.Context, m history.Message) error {
	switch {
	case m.Kind == history.Busy:
		return errBusy
	case m.Kind == history.Begun:
		return c.begin(m)
	case m.Kind == history.Entries:
		return c.takeChunk(m)
	case c.pages == nil:
		return fmt.Errorf("the primary sent a message of kind %d before the base began", m.Kind)
	case m.Kind == history.Blocks:
		return c.stageBlocks(ctx, m)
	case m.Kind == history.Pages:
		return c.takePages(m.Data)
	case m.Kind == history.Taken:
		c.exact = max(m.Seq, c.base.Seq)
	case capturedFiles[m.Kind] != "":
		return c.write(m)
	}
	return nil
}

func (c *capture) begin(m history.Message) (err error) {
	const beside = 1 << 30 // firmware and video memory
	if c.shape, err = history.DecodeShape(m.Data); err != nil || c.shape.Memory > c.Memory+beside {
		return errors.Join(errors.New("the primary sent an invalid description of its machine"), err)
	}
	c.base.Time, c.base.Seq, c.base.Last, c.base.Step = c.shape.Time, m.Seq, m.Seq, event.Step(m.At)
	c.pages = make(pageHashes, c.shape.Memory/mem.PageSize)
	if len(c.bases.pages) != len(c.pages) {
		c.bases.pages = nil
	}
	return nil
}

// takeChunk keeps the log from the base on, which a machine on KVM needs to become exact.
func (c *capture) takeChunk(m history.Message) error {
	k, _, err := history.DecodeChunk(m.Data)
	if c.seen = k.Last; err != nil || c.pages == nil || k.Last <= c.base.Seq {
		return err
	}
	if k.After != c.base.Last || k.Broken() {
		return errors.New("the log was interrupted while a base was taken, so that is taken again")
	}
	c.base.Last, c.base.Time = k.Last, max(c.base.Time, k.Time)
	return c.write(m)
}

func (c *capture) write(m history.Message) (err error) {
	image := capturedFiles[m.Kind]
	if c.files[image] == nil {
		if c.files[image], err = newScratch(c.Dir); err != nil {
			delete(c.files, image)
			return err
		}
	}
	_, err = c.files[image].Write(m.Data)
	return err
}

func (c *capture) takePages(b []byte) error {
	const record = 4 + mem.PageSize
	for ; len(b) > 0; b = b[record:] {
		if len(b) < record || uint64(binary.LittleEndian.Uint32(b)) >= uint64(len(c.pages)) {
			return errors.New("the primary sent an invalid page")
		}
		number, page := binary.LittleEndian.Uint32(b), b[4:record]
		if c.pages[number] = maphash.Bytes(pageSeed, page) | 1; c.bases.pages != nil && c.bases.pages[number] == c.pages[number] {
			continue
		}
		if err := c.stage.add(archive.MemoryImage, uint64(number), page); err != nil {
			return err
		}
	}
	return nil
}

// zeroPages lists the pages that may have become zeros.
func (c *capture) zeroPages() (list []archive.Change) {
	for i, hash := range c.pages {
		switch page, last := uint64(i), len(list)-1; {
		case hash != 0 || c.bases.pages != nil && c.bases.pages[i] == 0:
		case last >= 0 && list[last].End == page:
			list[last].End++
		default:
			list = append(list, archive.Change{First: page, End: page + 1})
		}
	}
	return list
}

// upload gives the builder all that was captured, and returns the names of the images.
func (c *capture) upload(ctx context.Context) (images []string, err error) {
	if log := c.files[archive.LogImage]; log != nil && c.exact == c.base.Seq {
		log.close()
		delete(c.files, archive.LogImage)
		c.base.Last, c.base.Time = c.base.Seq, c.shape.Time
	}
	if err := c.builder.Apply(ctx, archive.MemoryImage, c.zeroPages()); err != nil {
		return nil, err
	}
	if err := c.stage.flush(ctx, c.builder); err != nil {
		return nil, err
	}
	sizes := map[string]uint64{archive.MemoryImage: c.shape.Memory}
	for slot, size := range c.shape.Disks {
		if size > 0 {
			sizes[archive.DiskImage(event.DeviceID(slot))] = size
		}
	}
	for image, size := range sizes {
		if images = append(images, image); err == nil {
			err = c.builder.Resize(ctx, image, size)
		}
	}
	for image, file := range c.files {
		content, flushed := file.content()
		if images, err = append(images, image), errors.Join(err, flushed); err == nil {
			err = c.builder.Replace(ctx, image, content)
		}
	}
	return images, err
}
