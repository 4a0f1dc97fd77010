// SPDX-License-Identifier: Apache-2.0

// Package history stores a month of a VM's figures in a round-robin file of a fixed size.
//
//	header    the magic string, and room for what later versions may add
//	minutes   a ring for one day; the position of a minute follows from its time
//	hours     a ring for 31 days; each record sums up the minutes of its hour so far
//
// Each record holds its own time and a checksum, so a record from an earlier round of the ring, or a torn one,
// counts as missing. Adding a minute writes only two records: that minute and its hour.
//
// # Why does every host keep the history of all VMs?
//
// History is most wanted just after a host has died, so any host must be able to answer alone. A record's position in
// the file follows from its time, so the file never grows, needs no cleaning, and loses at most one record in a crash.
// For more detail there is Prometheus.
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

// Point has the mean and the peak of each figure over a period. A figure that is not known is NaN.
type Point struct {
	Time    time.Time     // the start of the period
	Covered time.Duration // how much of the period was measured
	Mean    [Columns]float32
	Most    [Columns]float32
}

// Blank returns a Point whose figures are all unknown.
func Blank(t time.Time) Point {
	p := Point{Time: t}
	for i := range Columns {
		p.Mean[i], p.Most[i] = float32(math.NaN()), float32(math.NaN())
	}
	return p
}

// Join merges another Point into p. The means are weighted by the time that each Point covers.
func (p *Point) Join(q Point) {
	was, more := float32(p.Covered.Seconds()), float32(q.Covered.Seconds())
	for i, mean := range q.Mean {
		switch {
		case isNaN(mean) || more == 0:
		case isNaN(p.Mean[i]) || was == 0:
			p.Mean[i], p.Most[i] = mean, q.Most[i]
		default:
			p.Mean[i] = (p.Mean[i]*was + mean*more) / (was + more)
			p.Most[i] = max(p.Most[i], q.Most[i])
		}
	}
	p.Covered += q.Covered
}

func isNaN(x float32) bool { return math.IsNaN(float64(x)) }

// ring is a circular array of records in the file.
type ring struct {
	step  time.Duration
	first int64 // the index of its first record in the file
	size  int64 // the number of its records
}

var (
	minutes = ring{time.Minute, 1, 24 * 60}
	hours   = ring{time.Hour, 1 + 24*60, 31 * 24}
)

// Kept is how far back the history reaches.
const Kept = 31 * 24 * time.Hour

// offset returns the file offset of the record for a time.
func (r ring) offset(t time.Time) int64 {
	return (r.first + t.Unix()/int64(r.step/time.Second)%r.size) * recordSize
}

// A record has its Unix time, the seconds covered, a checksum of all other fields, the means and the peaks.
const recordSize = 8 + 4 + 4 + 2*4*Columns

var magic = []byte("tandem history 1\n")

// File is the history of one VM. One process writes it; others may read.
type File struct{ f *os.File }

// Open opens a file for writing, and creates it if necessary.
func Open(path string) (*File, error) { return openFile(path, os.O_RDWR|os.O_CREATE) }

// OpenReadOnly opens a file for reading.
func OpenReadOnly(path string) (*File, error) { return openFile(path, os.O_RDONLY) }

func openFile(path string, flag int) (*File, error) {
	f, err := os.OpenFile(path, flag, 0o600)
	if err != nil {
		return nil, err
	}
	if err := checkMagic(f, flag != os.O_RDONLY); err != nil {
		f.Close()
		return nil, err
	}
	return &File{f}, nil
}

// checkMagic verifies the magic string. If write is set, it writes the string into an empty file.
func checkMagic(f *os.File, write bool) error {
	b := make([]byte, len(magic))
	switch n, err := f.ReadAt(b, 0); {
	case n == 0 && errors.Is(err, io.EOF) && write:
		_, err = f.WriteAt(magic, 0)
		return err
	case n == 0 && errors.Is(err, io.EOF):
		return nil // the writer has only just created it
	case err != nil && !errors.Is(err, io.EOF):
		return err
	case string(b) != string(magic):
		return fmt.Errorf("%s is not a history file that this version can read: move it away to start a new history", f.Name())
	}
	return nil
}

// Close closes the file.
func (h *File) Close() error { return h.f.Close() }

// Add stores a minute. A minute that is already stored stays as it is.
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
	binary.LittleEndian.PutUint32(b[12:], checksum(b))
	_, err := h.f.WriteAt(b, r.offset(p.Time))
	return err
}

// checksum returns the checksum of a record, which leaves out the checksum field.
func checksum(b []byte) uint32 {
	return crc32.Update(crc32.ChecksumIEEE(b[:12]), crc32.IEEETable, b[16:])
}

// at reads the Point of a time.
func (h *File) at(r ring, t time.Time) (Point, bool) {
	b := make([]byte, recordSize)
	if _, err := h.f.ReadAt(b, r.offset(t)); err != nil {
		return Point{}, false
	}
	return decode(b, t)
}

// decode decodes a record, and reports whether it is intact and belongs to the time t.
func decode(b []byte, t time.Time) (p Point, ok bool) {
	if binary.LittleEndian.Uint64(b) != uint64(t.Unix()) || binary.LittleEndian.Uint32(b[12:]) != checksum(b) {
		return p, false
	}
	p = Point{Time: t, Covered: time.Duration(binary.LittleEndian.Uint32(b[8:])) * time.Second}
	for i := range Columns {
		p.Mean[i] = math.Float32frombits(binary.LittleEndian.Uint32(b[16+4*i:]))
		p.Most[i] = math.Float32frombits(binary.LittleEndian.Uint32(b[16+4*(Columns+i):]))
	}
	return p, true
}

// Read returns the points between two times, the oldest first. It chooses a step of whole minutes or hours, so that the
// period has no more steps than the argument most. A period of more than a day has only hours.
func (h *File) Read(from, until time.Time, most int) (step time.Duration, list []Point, err error) {
	r, from, step := plan(from, until, most)
	b := make([]byte, recordSize*r.size)
	if _, err := h.f.ReadAt(b, r.first*recordSize); err != nil && !errors.Is(err, io.EOF) { // a file that is not full yet is shorter
		return step, nil, err
	}
	for t := from; t.Before(until); t = t.Add(r.step) {
		at := r.offset(t) - r.first*recordSize
		p, ok := decode(b[at:at+recordSize], t)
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
