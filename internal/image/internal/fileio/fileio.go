// SPDX-License-Identifier: Apache-2.0

// Package fileio reads, writes, hashes and locks the files of images.
package fileio

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"tandem/internal/base/atomicfile"
)

func WriteFile(name string, b []byte) error {
	return WriteTo(name, func(w io.Writer) error { _, err := w.Write(b); return err })
}

// WriteTo makes a file whole or not at all.
func WriteTo(name string, fn func(io.Writer) error) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	return atomicfile.Fill(name, 0o644, func(f *os.File) error { return fn(f) })
}

// Digest is what a file must be: the SHA256 in hex, and the size in bytes.
type Digest struct {
	Sha256 string
	Size   int64
}

// ChangedError says that a file is not what the signed index says it is.
type ChangedError struct {
	Name           string // package and version, or the index
	File           string // where it lies, or the URL it came from
	Found, Want    string // SHA256
	FoundSize, Len int64
	Remedy         string
}

func (e *ChangedError) Error() string {
	if e.Found == "" {
		return fmt.Sprintf("%s has changed: expected %d bytes, found %d in %s; %s", e.Name, e.Len, e.FoundSize, e.File, e.Remedy)
	}
	return fmt.Sprintf("%s has changed: expected SHA256 %s, found %s in %s; %s", e.Name, e.Want, e.Found, e.File, e.Remedy)
}

// Check hashes a file of the cache; one that is missing is os.ErrNotExist.
func Check(name, file string, d Digest) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	found, _, err := HashFile(f)
	if err != nil {
		return err
	}
	if found != d.Sha256 {
		return &ChangedError{Name: name, File: file, Found: found, Want: d.Sha256,
			Remedy: "delete that file and build again"}
	}
	return nil
}

func HashFile(f *os.File) (string, int64, error) {
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return "", 0, err
	}
	h := sha256.New()
	n, err := io.Copy(h, f)
	return hex.EncodeToString(h.Sum(nil)), n, err
}

func ReadAll(r io.Reader, limit int64) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err == nil && int64(len(b)) > limit {
		err = fmt.Errorf("larger than %d bytes", limit)
	}
	return b, err
}

func Wrap(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}

// Why is an error without the operation and paths that a caller names better.
func Why(err error) error {
	var link *os.LinkError
	var path *fs.PathError
	switch {
	case errors.As(err, &link):
		return link.Err
	case errors.As(err, &path):
		return path.Err
	}
	return err
}
