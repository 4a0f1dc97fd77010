// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"

	"golang.org/x/sys/unix"

	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/internal/image/ext4"
	"tandem/internal/image/origin"
)

// checkRoom finds a disk that is too small, or a host that is too full, before the stack is stopped.
func (d *data) checkRoom(site *debian.Site) error {
	need := d.usage.Bytes + d.usage.Files*(4<<10)
	if _, free := site.Fs.Usage(); free < max(need, d.usage.Files*bytesPerFile) {
		return ext4.ErrNoSpace
	}
	var st unix.Statfs_t
	if unix.Statfs(site.Temp, &st) == nil && int64(st.Bavail)*st.Bsize < need {
		return fmt.Errorf("%s has no room for %s of data: free some, or build the image in another directory", path.Dir(site.Temp), image.Bytes(need))
	}
	return nil
}

// copyParents makes the directories above the data, because they may be what keeps others away from a secret.
func (d *data) copyParents(ctx context.Context, r *debian.Rootfs) error {
	parents := map[string]string{d.dir: guestDir}
	for _, it := range d.roots {
		from, to := path.Dir(it.path), path.Dir(it.guest)
		for ; path.Base(from) == path.Base(to) && to != guestDir && !r.Exists(to); from, to = path.Dir(from), path.Dir(to) {
			parents[from] = cmp.Or(parents[from], to)
		}
	}
	names, places := sorted(parents), map[string]string{}
	list, err := d.from.Stat(ctx, names...)
	if err != nil {
		return err
	}
	for i, info := range list {
		places[info.Real] = parents[names[i]]
	}
	return d.walk(ctx, r.Fs, origin.Selection{Paths: sorted(places), Shallow: true}, io.Discard,
		func(name string) (string, bool) { return places[name], places[name] != "" })
}

// copyOutline copies what Compose and Docker look at before a container runs: the small files that the project names, and empty
// files and directories for the others.
func (d *data) copyOutline(ctx context.Context, r *debian.Rootfs) error {
	small := map[string]bool{}
	for _, it := range d.with(copied) {
		switch {
		case it.Type.IsDir():
			r.Dir(it.guest, 0o755)
		case it.Size > 1<<20:
			r.File(it.guest, 0o644, "")
		default:
			small[it.Real] = true
		}
	}
	d.makeEmpty(r)
	return d.walk(ctx, r.Fs, origin.Selection{Paths: sorted(small), Shallow: true}, io.Discard, d.guestPath)
}

// copy streams all data in one pass, which keeps hard links between mounts.
func (d *data) copy(ctx context.Context, r *debian.Rootfs) error {
	defer d.makeEmpty(r)
	if len(d.roots) == 0 {
		return nil
	}
	s := origin.Selection{Except: d.except}
	for _, it := range d.roots {
		s.Paths = append(s.Paths, it.Real)
	}
	task := d.progress.Start("data", max(1, d.usage.Bytes))
	defer task.Done()
	return d.walk(ctx, r.Fs, s, debian.TaskWriter{Task: task}, d.guestPath)
}

// makeEmpty makes the directories that Docker would not make itself.
func (d *data) makeEmpty(r *debian.Rootfs) {
	for _, it := range d.with(empty) {
		if it.isMount && it.required && !r.Exists(it.guest) {
			r.Dir(it.guest, 0o755)
		}
	}
}

// walk writes files to the places that place gives them.
func (d *data) walk(ctx context.Context, disk *ext4.FS, s origin.Selection, progress io.Writer, place func(string) (string, bool)) error {
	var firstLoss error
	losses, left, missing := 0, 2*d.usage.Files+1<<20, map[string]bool{}
	for _, name := range s.Paths {
		missing[name] = true
	}
	err := d.from.Walk(ctx, s, func(h *tar.Header, body io.Reader) error {
		delete(missing, h.Name)
		to, ok := place(h.Name)
		if ok && h.Typeflag == tar.TypeLink {
			h.Linkname, ok = place(path.Clean(h.Linkname))
		}
		if left--; !ok || left < 0 {
			return fmt.Errorf("%s sent %.100q, which is not in the plan", d.from.Name, h.Name)
		}
		if d.stack.shiftsOwners && !d.all && max(h.Uid, h.Gid) >= firstShifted { // checkOwners has seen to a move
			return d.shiftedOwners(h.Name)
		}
		h.Name = to[1:]
		err := disk.Extract(h, io.TeeReader(body, progress))
		if errors.Is(err, ext4.ErrXattr) {
			firstLoss, losses, err = cmp.Or(firstLoss, err), losses+1, nil
		}
		return err
	})
	if losses > 0 && !s.Shallow {
		d.warn(d.Name, "%d files lose extended attributes, for example: %v", losses, firstLoss)
	}
	if errors.Is(err, origin.ErrChanged) && len(missing) == 0 {
		if s.Shallow { // an outline need not be consistent
			return nil
		}
		err = fmt.Errorf("%w: stop what writes to it, or skip it with --leave-out", err)
	}
	if err == nil && len(missing) > 0 {
		err = fmt.Errorf("%q did not arrive", sorted(missing)[0])
	}
	if err != nil {
		return fmt.Errorf("copy the data of %s: %w", d.Name, err)
	}
	return nil
}
