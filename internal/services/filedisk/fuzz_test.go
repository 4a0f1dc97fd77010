// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"tandem/internal/machine/event"
)

// Whatever is in the files beside a disk, it opens, returns no other data than its own, and takes a write.
// With sealed, the headers' CRCs match the damage, so that their fields are used.
func FuzzSideFiles(f *testing.F) {
	f.Add(uint16(32), []byte{0xff, 0xff, 0xff, 0xff, 0xff}, false, true)
	f.Add(uint16(40), []byte{200}, false, true)
	f.Add(uint16(sinceNameOffset), []byte{1, 8: 8}, false, true)
	f.Add(uint16(generationOffset), []byte{1}, false, false)
	f.Add(uint16(sumsOffset), []byte{1, 2, 3}, true, false)
	f.Fuzz(func(t *testing.T, at uint16, damage []byte, inSums, sealed bool) {
		d := newTrackedFile(t)
		d.Pair(7)
		d.write(1, 0)
		d.must(d.Close())
		path := d.path + IntentsSuffix
		if inSums {
			path = d.path + SumsSuffix
		}
		b, err := os.ReadFile(path)
		d.must(err)
		if copy(b[int(at)%len(b):], damage); sealed && !inSums {
			d.must(errors.Join(reseal[intentsHeader](b), reseal[sinceName](b[sinceNameOffset:])))
		}
		d.must(os.WriteFile(path, b, 0o600))
		d.open()
		d.survey(true)
		read, want := event.DiskRequest{ID: 2, Op: event.DiskRead, Length: SectorSize}, bytes.Repeat([]byte{1}, SectorSize)
		got := d.do(read)
		if refused := inSums && got.Status != event.DiskOK; !refused && !bytes.Equal(got.Data, want) {
			t.Errorf("the first sector has the status %v and reads as %x", got.Status, got.Data)
		}
		if d.write(3, 0); !bytes.Equal(d.do(read).Data, want) {
			t.Errorf("a write does not repair the sector: %s", d.Fault())
		}
	})
}

func reseal[T interface{ encode() []byte }](b []byte) error {
	var header T
	_, err := binary.Decode(b, binary.LittleEndian, &header)
	copy(b, header.encode())
	return err
}

// A file of any content is refused or opens with its own size, and stays as it was.
func FuzzFormat(f *testing.F) {
	for _, format := range formats {
		f.Add(append(make([]byte, format.at), format.magic...), uint16(SectorSize))
	}
	f.Add([]byte("\x1f\x8b\x08"), uint16(20))
	f.Add([]byte("raw"), uint16(2*SectorSize))
	f.Fuzz(func(t *testing.T, head []byte, size uint16) {
		path, content := filepath.Join(t.TempDir(), "disk"), make([]byte, size)
		copy(content, head)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if file, err := OpenFile(path, Options{}); err == nil {
			defer file.Close()
			if name := formatOf(content[:min(size, SectorSize)]); name != "" || file.Size() != uint64(size) {
				t.Errorf("%d bytes of the format %q open as %d raw ones", size, name, file.Size())
			}
		}
		if after, err := os.ReadFile(path); err != nil || !bytes.Equal(after, content) {
			t.Errorf("the file has changed: %v", err)
		}
	})
}
