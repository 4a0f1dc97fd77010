// SPDX-License-Identifier: Apache-2.0

// Package history keeps figures of something for a month in a file that never grows.
//
//	head      magic, and room for what later versions may add
//	minutes   a ring of a day:    the place of a minute follows from its time
//	hours     a ring of 31 days:  each is the sum of its minutes so far
//
// A record holds its own time and a checksum, so that one that was written a round ago, or
// by half, is none. Nothing is ever moved or rewritten but the two records of a new minute.
package history

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"
	"time"
)

// Columns is how many figures a Point has room for.
const Columns = 16

// Point is how something did for a while. A figure that is not known is NaN.
type Point struct {
	Time    time.Time     // when it began
	Covered time.Duration // of which the figures tell
	Mean    [Columns]float32
	Most    [Columns]float32
}

// Blank returns a Point of which nothing is known.
func Blank(t time.Time) Point {
	p := Point{Time: t}
	for i := range Columns {
		p.Mean[i], p.Most[i] = float32(math.NaN()), float32(math.NaN())
	}
	return p
}

// Join adds what another Point of the same while knows.
func (p *Point) Join(q Point) {
	was, more := float32(p.Covered.Seconds()), float32(q.Covered.Seconds())
	for i, mean := range q.Mean {
		switch {
		case mean != mean || more == 0:
		case p.Mean[i] != p.Mean[i] || was == 0:
			p.Mean[i], p.Most[i] = mean, q.Most[i]
		default:
			p.Mean[i] = (p.Mean[i]*was + mean*more) / (was + more)
			p.Most[i] = max(p.Most[i], q.Most[i])
		}
	}
	p.Covered += q.Covered
}

// ring is a part of the file.
type ring struct {
	step  time.Duration
	first int64 // record
	size  int64 // records
}

var (
	minutes = ring{time.Minute, 1, 24 * 60}
	hours   = ring{time.Hour, 1 + 24*60, 31 * 24}
)

// Kept is how long ago the oldest Point may have been.
const Kept = 31 * 24 * time.Hour

// place is where the record of a time is.
func (r ring) place(t time.Time) int64 {
	return (r.first + t.Unix()/int64(r.step/time.Second)%r.size) * recordSize
}

// A record is time, seconds covered, checksum of the rest, then means and peaks.
const recordSize = 8 + 4 + 4 + 2*4*Columns

var magic = []byte("tandem history 1\n")

// File is the history of one thing. One process writes it; others may read.
type File struct{ f *os.File }

// Open opens a file to write, or makes it.
func Open(path string) (*File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := greet(f, true); err != nil {
		f.Close()
		return nil, err
	}
	return &File{f}, nil
}

// Look opens a file to read.
func Look(path string) (*File, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := greet(f, false); err != nil {
		f.Close()
		return nil, err
	}
	return &File{f}, nil
}

// greet sees that a file is one of ours; an empty one becomes one.
func greet(f *os.File, write bool) error {
	b := make([]byte, len(magic))
	switch n, err := f.ReadAt(b, 0); {
	case n == 0 && errors.Is(err, io.EOF) && write:
		_, err = f.WriteAt(magic, 0)
		return err
	case n == 0 && errors.Is(err, io.EOF):
		return nil // it is being made
	case err != nil && !errors.Is(err, io.EOF):
		return err
	case string(b) != string(magic):
		return fmt.Errorf("%s is not a history file that this version can read: move it away to start a new history", f.Name())
	}
	return nil
}

// Close closes the file.
func (h *File) Close() error { return h.f.Close() }

// Add enters a minute. One that is there already stays as it is.
func (h *File) Add(p Point) error {
	p.Time = p.Time.Truncate(time.Minute)
	if _, known := h.at(minutes, p.Time); known {
		return nil
	}
	hour, known := h.at(hours, p.Time.Truncate(time.Hour))
	if !known {
		hour = Blank(p.Time.Truncate(time.Hour))
	}
	hour.Join(p)
	if err := h.put(hours, hour); err != nil {
		return err
	}
	return h.put(minutes, p)
}

func (h *File) put(r ring, p Point) error {
	b := make([]byte, 16, recordSize)
	binary.LittleEndian.PutUint64(b, uint64(p.Time.Unix()))
	binary.LittleEndian.PutUint32(b[8:], uint32(p.Covered/time.Second))
	for _, list := range [][Columns]float32{p.Mean, p.Most} {
		for _, v := range list {
			b = binary.LittleEndian.AppendUint32(b, math.Float32bits(v))
		}
	}
	binary.LittleEndian.PutUint32(b[12:], sum(b))
	_, err := h.f.WriteAt(b, r.place(p.Time))
	return err
}

// sum is the checksum of a record without the place for it.
func sum(b []byte) uint32 { return crc32.Update(crc32.ChecksumIEEE(b[:12]), crc32.IEEETable, b[16:]) }

// at reads the Point of a time.
func (h *File) at(r ring, t time.Time) (Point, bool) {
	b := make([]byte, recordSize)
	if _, err := h.f.ReadAt(b, r.place(t)); err != nil {
		return Point{}, false
	}
	return read(b, t)
}

// read takes a record for that of a time, if it is.
func read(b []byte, t time.Time) (p Point, ok bool) {
	if binary.LittleEndian.Uint64(b) != uint64(t.Unix()) || binary.LittleEndian.Uint32(b[12:]) != sum(b) {
		return p, false
	}
	p = Point{Time: t, Covered: time.Duration(binary.LittleEndian.Uint32(b[8:])) * time.Second}
	for i := range Columns {
		p.Mean[i] = math.Float32frombits(binary.LittleEndian.Uint32(b[16+4*i:]))
		p.Most[i] = math.Float32frombits(binary.LittleEndian.Uint32(b[16+4*(Columns+i):]))
	}
	return p, true
}

// Read returns what is known from a time until another, the oldest first, in steps of so
// many minutes or hours that there are at most some. Of what is more than a day ago only
// hours are known.
func (h *File) Read(from, until time.Time, most int) (step time.Duration, list []Point, err error) {
	r, from, step := plan(from, until, most)
	b := make([]byte, recordSize*r.size)
	if _, err := h.f.ReadAt(b, r.first*recordSize); err != nil && !errors.Is(err, io.EOF) { // one that is not full yet ends before
		return step, nil, err
	}
	for t := from; t.Before(until); t = t.Add(r.step) {
		at := r.place(t) - r.first*recordSize
		p, ok := read(b[at:at+recordSize], t)
		if !ok {
			continue
		}
		begin := t.Truncate(step)
		if n := len(list); n > 0 && list[n-1].Time.Equal(begin) {
			list[n-1].Join(p)
			continue
		}
		p.Time = begin
		list = append(list, p)
	}
	return step, list, nil
}

// Step is the time between the points that Read returns.
func Step(from, until time.Time, most int) time.Duration {
	_, _, step := plan(from, until, most)
	return step
}

// plan chooses the ring for a period, the first record to read, and the step.
func plan(from, until time.Time, most int) (_ ring, first time.Time, step time.Duration) {
	if oldest := until.Add(-Kept); from.Before(oldest) {
		from = oldest
	}
	r := minutes
	if until.Sub(from) > time.Duration(minutes.size)*minutes.step {
		r = hours
	}
	if whole := from.Truncate(r.step); whole.Before(from) {
		from = whole.Add(r.step)
	}
	span := until.Sub(from)
	step = r.step * max(1, (span+r.step*time.Duration(most)-1)/(r.step*time.Duration(most)))
	return r, from, step
}
