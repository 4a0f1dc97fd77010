// SPDX-License-Identifier: Apache-2.0

package origin

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"tandem/internal/image/internal/fileio"
)

// remoteFiles needs only a shell, and GNU's coreutils, find and tar.
type remoteFiles struct{ *Machine }

// statScript prints "MODE SIZE\nPATH\n\0" for each argument, or only "\0" if it is certain that there is no such file.
const statScript = `for f; do
	d=$f; while [ ! -e "$d" ]; do d=$(dirname "$d"); done
	if [ "$d" = "$f" ] || [ ! -x "$d" ]; then stat -Lc '%f %s' "$f"; readlink -f "$f"; fi
	printf '\0'
done`

func (m remoteFiles) Stat(ctx context.Context, paths ...string) ([]Info, error) {
	out, err := m.Output(ctx, append([]string{"sh", "-ec", statScript, "sh"}, paths...)...)
	if err != nil {
		return nil, err
	}
	list, answers := make([]Info, len(paths)), strings.Split(string(out), "\x00")
	if len(answers) != len(paths)+1 {
		return nil, m.garbled(out)
	}
	for i := range list {
		if answers[i] == "" {
			continue
		}
		var mode uint32
		numbers, name, _ := strings.Cut(strings.TrimSuffix(answers[i], "\n"), "\n")
		if _, err := fmt.Sscanf(numbers, "%x %d", &mode, &list[i].Size); err != nil || !path.IsAbs(name) {
			return nil, m.garbled(out)
		}
		switch list[i].Real = path.Clean(name); mode & syscall.S_IFMT {
		case syscall.S_IFREG:
		case syscall.S_IFDIR:
			list[i].Type = fs.ModeDir
		default:
			list[i].Type = fs.ModeIrregular
		}
	}
	return list, nil
}

func (m *Machine) garbled(out []byte) error {
	return fmt.Errorf("%s gave the unexpected answer %.60q: check that its login shell prints nothing", m.Name, out)
}

func (m remoteFiles) ReadFile(ctx context.Context, path string) (text []byte, err error) {
	const script, missing = `[ -e "$0" ] || exit 44; exec cat "$0"`, 44
	err = m.Stream(ctx, []string{"sh", "-c", script, path}, func(r io.Reader) (err error) { text, err = fileio.ReadAll(r, maxText); return err })
	if e, ok := errors.AsType[*commandError](err); ok && e.code == missing {
		return nil, syscall.ENOENT
	}
	return text, err
}

func (s Selection) tar(options ...string) []string {
	command := strings.Fields("env LC_ALL=C TAR_OPTIONS= tar --create --format=posix --absolute-names --numeric-owner --sparse --xattrs --xattrs-include=* " +
		"--blocking-factor=256 --warning=no-file-ignored --no-unquote --anchored --no-wildcards")
	if s.Shallow {
		command = append(command, "--no-recursion")
	}
	for _, path := range s.Except {
		command = append(command, "--exclude="+path)
	}
	return slices.Concat(command, options, s.Paths)
}

func (s Selection) find(expression ...string) []string {
	command := slices.Concat([]string{"find"}, s.Paths, []string{"-ignore_readdir_race"})
	for _, path := range s.Except {
		command = append(command, "-path", wildcard.ReplaceAllString(path, `\$0`), "-prune", "-o")
	}
	return append(command, expression...)
}

var (
	wildcard = regexp.MustCompile(`[][*?\\]`)
	totals   = regexp.MustCompile(`(?m)^Total bytes written: (\d{1,15}) `)
)

// Measure asks tar, which reads no contents for /dev/null. du would give too little on a file system that compresses.
func (m remoteFiles) Measure(ctx context.Context, s Selection) (u Usage, err error) {
	out, err := m.Output(ctx, append([]string{"sh", "-c", `"$@" 2>&1 | tail -n 3`, "sh"}, s.tar("--totals", "--file=/dev/null", "--blocking-factor=1")...)...)
	if err != nil {
		return u, err
	}
	total := totals.FindSubmatch(out)
	if total == nil {
		return u, fmt.Errorf("tar on %s says %.100q: install GNU tar there", m.Name, out)
	}
	if _, err = fmt.Sscan(string(total[1]), &u.Bytes); err != nil {
		return u, err
	}
	// A file that has only vanished has no size.
	if out, err = m.Output(ctx, s.find(strings.Fields("-type f ! -readable -size +0 -print -quit -o -printf .")...)...); err != nil {
		return u, err
	}
	if closed := strings.TrimLeft(string(out), "."); closed != "" {
		return u, fmt.Errorf("%s on %s: %w", OneLine(closed), m.Name, fs.ErrPermission)
	}
	u.Files = int64(len(out))
	return u, nil
}

func (m remoteFiles) Walk(ctx context.Context, s Selection, fn func(*tar.Header, io.Reader) error) error {
	if len(s.Paths) == 0 {
		return nil
	}
	if !s.Shallow { // after a sync, a write to a page that is mapped into memory gives its file a new time too
		if _, err := m.Output(ctx, append([]string{"sh", "-c", `sync -f "$@" || sync`, "sh"}, s.Paths...)...); err != nil {
			return err
		}
	}
	before, err := m.versions(ctx, s)
	if err != nil {
		return err
	}
	err = m.streamArchive(ctx, s.tar("--file=-"), fn)
	if e, ok := errors.AsType[*commandError](err); ok && e.code == 1 { // tar(1), "Return value"
		return fmt.Errorf("a file %w %w", ErrChanged, err)
	} else if err != nil {
		return err
	}
	after, err := m.versions(ctx, s)
	return cmp.Or(err, compareListings(before, after))
}

// maxListing bounds the bytes of a listing, which is enough for some millions of files.
const maxListing = 2 << 30

// versions lists the inode, the size and the times of each file. tar notices only a change to the file that it is reading.
func (m remoteFiles) versions(ctx context.Context, s Selection) (map[string]string, error) {
	list := map[string]string{}
	if s.Shallow {
		return list, nil
	}
	return list, m.Stream(ctx, s.find("!", "-type", "s", "-printf", `%i,%s,%T@,%C@ %p\0`), func(r io.Reader) error {
		text, err := fileio.ReadAll(r, maxListing)
		for entry := range strings.SplitSeq(string(text), "\x00") {
			version, name, _ := strings.Cut(entry, " ")
			if s.hasException(name) {
				version, _, _ = strings.Cut(version, ",")
			}
			list[name] = version
		}
		return err
	})
}

// streamArchive calls fn for each entry of the tar archive that a command prints.
func (m *Machine) streamArchive(ctx context.Context, command []string, fn func(*tar.Header, io.Reader) error) error {
	return m.Stream(ctx, command, func(r io.Reader) error {
		for t := tar.NewReader(bufio.NewReaderSize(r, 1<<20)); ; {
			h, err := t.Next()
			if err == io.EOF {
				_, err = fileio.ReadAll(r, maxText) // the padding
				return err
			}
			if err != nil {
				return err
			}
			h.Name = path.Clean(h.Name)
			if err := fn(h, t); err != nil {
				return err
			}
		}
	})
}
