// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"tandem/internal/core/history"
)

// Storage that changes or shortens an object can make a restore fail, but can't make it return other data.
func FuzzStoredObjects(f *testing.F) {
	for object := range uint8(5) {
		f.Add(object, uint16(30), []byte("rot"))
		f.Add(object, uint16(30), []byte{})
	}
	f.Fuzz(func(t *testing.T, object uint8, at uint16, damage []byte) {
		w := newWorld(t, 1)
		saved := w.newGuest(1).takeBase()
		w.rewrite(object, func(_ string, b []byte) []byte { return damaged(b, at, damage) })
		if err := w.restore(saved); err != nil && !IsDamage(err) {
			t.Error(err)
		}
	})
}

// A thief with the key can seal anything. Readers report that as damage, or keep within the sizes that a base states.
func FuzzSealedObjects(f *testing.F) {
	for object := range uint8(5) {
		f.Add(object, uint16(0), []byte(`{"images":{"disk0":{"size":1,"block_size":0}}}`+strings.Repeat(" ", 500)))
		f.Add(object, uint16(200), []byte("9"))
	}
	f.Fuzz(func(t *testing.T, object uint8, at uint16, damage []byte) {
		w := newWorld(t, 1)
		g := w.newGuest(1)
		g.takeBase()
		g.log()
		w.rewrite(object, func(name string, b []byte) []byte {
			plain, _ := g.h.unseal(b, []byte(name), maxObject) // a pack does not open as a whole
			return g.h.seal(nil, damaged(plain, at, damage), []byte(name))
		})
		_, err := g.h.Timeline(t.Context())
		w.allowDamage(err)
		_, err = g.h.Audit(t.Context(), 0)
		w.allowDamage(err)
		log, err := g.h.wholeLog(t.Context())
		w.must(err)
		w.allowDamage(g.h.ReadLog(t.Context(), log, func(history.Chunk) (bool, error) { return true, nil }))
		base, err := g.h.Base(t.Context(), g.base.BaseName)
		if w.allowDamage(err); err == nil {
			for _, img := range base.Images {
				w.readImage(img)
			}
		}
	})
}

// The same holds for the nodes of an image's tree.
func FuzzNodes(f *testing.F) {
	f.Add(uint16(16), []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff})
	f.Add(uint16(refSize), bytes.Repeat([]byte{1}, refSize))
	f.Add(uint16(100), []byte{})
	f.Fuzz(func(t *testing.T, at uint16, damage []byte) {
		w := newWorld(t, 1)
		g := w.newGuest(1)
		g.takeBase()
		img, forger := g.base.Images["disk0"], g.h.NewBuilder(nil, g.clock())
		root, err := g.h.loadNodes(t.Context(), []Ref{img.Root})
		w.must(err)
		img.Root, err = forger.store(t.Context(), damaged(root[0].encode(), at, damage), Ref{})
		w.must(err)
		w.must(forger.flush(t.Context()))
		w.readImage(img)
	})
}

// An object of any name, from somebody without the key, neither breaks a listing nor makes pruning delete the newest base.
func FuzzObjectNames(f *testing.F) {
	f.Add(Segment{From: start, Until: lastStamp, Last: 9}.object())
	f.Add(basesDir + BaseName{Time: start + hour}.name())
	f.Add(packID{}.name())
	f.Add("runs/0000000000000001-00000001")
	f.Fuzz(func(t *testing.T, name string) {
		w := newWorld(t, 1)
		saved, h := w.newGuest(1).takeBase(), w.gullible()
		w.now += hour
		w.must(h.bucket.Put(t.Context(), h.dir+name, []byte("forged")))
		w.now += day
		_, err := h.Timeline(t.Context())
		w.allowDamage(err)
		_, _ = w.prune(Pruning{}) // it may refuse
		w.must(w.restore(saved))
	})
}

// A key that is accepted is the same after it was printed.
func FuzzKey(f *testing.F) {
	f.Add([]byte(Key{1}.Text()))
	f.Fuzz(func(t *testing.T, text []byte) {
		if key, err := ParseKey(text); err == nil {
			if again, err := ParseKey([]byte(key.Text())); err != nil || again != key {
				t.Errorf("%s reads as %s: %v", key.Text(), again.Text(), err)
			}
		}
	})
}

// damaged overwrites b at a place, or cuts it off there if damage is empty.
func damaged(b []byte, place uint16, damage []byte) []byte {
	at := int(place) % (len(b) + 1)
	if len(damage) == 0 {
		return b[:at]
	}
	return slices.Concat(b[:at], damage, b[min(at+len(damage), len(b)):])
}

// rewrite changes the nth object.
func (w *world) rewrite(n uint8, change func(name string, data []byte) []byte) {
	names := w.names("")
	name := names[int(n)%len(names)]
	o := w.objects[name]
	o.data = change(name, o.data)
	w.objects[name] = o
}

func (w *world) allowDamage(err error) {
	if w.Helper(); !IsDamage(err) {
		w.must(err)
	}
}

func (w *world) readImage(img Image) {
	w.allowDamage(w.honest().NewReader().Read(w.Context(), img, 0, img.Blocks(), func(block uint64, data []byte) error {
		if n := uint64(len(data)); n > img.BlockSize || block*img.BlockSize+n > img.Size {
			w.Errorf("block %d of an image of %d bytes has %d", block, img.Size, n)
		}
		return nil
	}))
}
