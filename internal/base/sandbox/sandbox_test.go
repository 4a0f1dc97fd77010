// SPDX-License-Identifier: Apache-2.0

package sandbox_test

import (
	"bytes"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"tandem/internal/base/sandbox"
	"tandem/internal/host/confine"
)

func TestMain(m *testing.M) {
	sandbox.Init(confine.Child)
	os.Exit(m.Run())
}

type seen struct {
	Disk    []byte `json:"-"`
	Allowed []string
}

func (s *seen) Files() []*[]byte { return []*[]byte{&s.Disk} }

var look = sandbox.Define("look", func(file string, disks []*io.SectionReader) (s seen, err error) {
	if file == "" {
		panic("a parser has a bug")
	}
	_, read := os.ReadFile(file)
	_, socket := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	for what, err := range map[string]error{"read": read, "socket": socket, "chmod": os.Chmod(file, 0o666)} {
		if err == nil {
			s.Allowed = append(s.Allowed, what)
		}
	}
	s.Disk = make([]byte, disks[0].Size())
	_, err = disks[0].ReadAt(s.Disk, 0)
	return s, err
})

// publicFile makes a file that only a sandbox can keep a process from reading.
func publicFile(t *testing.T) string {
	if err := confine.Missing(); err != nil {
		t.Skip(err)
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.WriteFile(file, []byte("text"), 0o644)); err != nil {
		t.Fatal(err)
	}
	return file
}

// A job gets its disk and nothing else, and its crash is an error of the parent.
func TestJob(t *testing.T) {
	file, data := publicFile(t), bytes.Repeat([]byte("abc"), 1<<20)
	got, err := look.Run(t.Context(), file, io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))))
	if err != nil || !bytes.Equal(got.Disk, data) || got.Allowed != nil {
		t.Errorf("it has read %d bytes, and may %v: %v", len(got.Disk), got.Allowed, err)
	}
	if _, err := look.Run(t.Context(), file, io.NewSectionReader(bytes.NewReader(nil), 0, 512)); err == nil {
		t.Error("a disk that ends early is no error")
	}
	if _, err := look.Run(t.Context(), ""); err == nil {
		t.Error("a crash is no error")
	}
}

// A program reads only the files that it was given.
func TestProgram(t *testing.T) {
	given, other := publicFile(t), publicFile(t)
	for file, want := range map[string]bool{given: true, other: false} {
		out, err := sandbox.Program{Args: []string{"cat", file}, Dir: t.TempDir(), Read: []string{given}}.Command(t.Context()).CombinedOutput()
		if (string(out) == "text") != want {
			t.Errorf("%s: %q, %v", file, out, err)
		}
	}
}

var shift = sandbox.DefineCopy("shift", func(by int64, from *io.SectionReader, to []io.WriterAt) error {
	b, err := io.ReadAll(from)
	if err == nil {
		_, err = to[0].WriteAt(b, by)
	}
	return err
})

// A copy writes inside its target, and is refused outside.
func TestCopy(t *testing.T) {
	data := bytes.Repeat([]byte("abc"), 1<<20)
	size := int64(len(data))
	for by, allowed := range map[int64]bool{1: true, 2: false, -1: false, math.MaxInt64: false} {
		f, err := os.Create(publicFile(t))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		err = shift.Run(t.Context(), by, io.NewSectionReader(bytes.NewReader(data), 0, size), sandbox.Target{File: f, Size: size + 1})
		got, _ := io.ReadAll(f)
		if (err == nil) != allowed || len(got) > len(data)+1 || allowed && !bytes.Equal(got[by:], data) {
			t.Errorf("at %d it has made a file of %d bytes: %v", by, len(got), err)
		}
	}
}
