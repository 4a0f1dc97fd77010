// SPDX-License-Identifier: Apache-2.0

package origin

import (
	"archive/tar"
	"context"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Change is what a container has done to a path of its image.
type Change byte

// The letters are those of docker diff.
const (
	Added    Change = 'A'
	Modified Change = 'C'
	Deleted  Change = 'D'
)

// Changes lists the paths in a container's own layer, with the directories above them.
func (m *Machine) Changes(ctx context.Context, c Container) (map[string]Change, error) {
	out, err := m.Output(ctx, "docker", "diff", "--", c.ID)
	if err != nil {
		return nil, err
	}
	var entries []string
	for line := range strings.Lines(string(out)) {
		switch {
		case len(line) > 3 && strings.Contains("ACD", line[:1]) && line[1:3] == " /":
			entries = append(entries, line)
		case len(entries) > 0 && len(entries[len(entries)-1]) < maxPath: // the name has a line break
			entries[len(entries)-1] += line
		default:
			return nil, m.garbled(out)
		}
	}
	changes := map[string]Change{}
	for _, e := range entries {
		changes[path.Clean(strings.TrimSuffix(e[2:], "\n"))] = Change(e[0])
	}
	return changes, nil
}

// LayerSize returns the bytes in a container's own layer.
func (m *Machine) LayerSize(ctx context.Context, c Container) (int64, error) {
	out, err := m.Output(ctx, "docker", "inspect", "--type=container", "--size", "--format={{.SizeRw}}", "--", c.ID)
	if err != nil {
		return 0, err
	}
	size, err := strconv.ParseInt(strings.TrimSpace(string(out)), 10, 50)
	if err != nil {
		return 0, m.garbled(out)
	}
	return max(size, 0), nil
}

// WalkChanges streams the files that a container has added or modified. docker export works with every storage driver, but it also
// sends the image's files, which are skipped here.
func (m *Machine) WalkChanges(ctx context.Context, c Container, changes map[string]Change, fn func(*tar.Header, io.Reader) error) error {
	isChanged := func(name string) bool { return changes[string([]rune(name))] != 0 } // docker diff replaces the bytes that are not UTF-8
	return m.streamArchive(ctx, []string{"docker", "export", "--", c.ID}, func(h *tar.Header, body io.Reader) error {
		if h.Name = path.Join("/", h.Name); !isChanged(h.Name) {
			return nil
		}
		return fn(h, body)
	})
}

// StaleMounts returns the bind mounts in which a running container has another file or directory than the one that is now at their source.
// That takes root's rights, and without them it finds none.
func (m *Machine) StaleMounts(ctx context.Context, c Container) (stale []Mount, err error) {
	// A target that mountinfo lacks has a symbolic link on its way, which would lead out of the container here.
	const script = `while [ $# -gt 0 ]; do
	if grep -qsF " $2 " /proc/$0/mountinfo && [ -e "/proc/$0/root$2" ] && ! [ "/proc/$0/root$2" -ef "$1" ]; then printf 1; else printf 0; fi
	shift 2
done`
	binds := slices.DeleteFunc(slices.Clone(c.Mounts), func(m Mount) bool { return m.Type != "bind" })
	if c.State.Pid == 0 || len(binds) == 0 {
		return nil, nil
	}
	command := []string{"sh", "-c", script, strconv.Itoa(c.State.Pid)}
	for _, bind := range binds {
		command = append(command, bind.Source, bind.Destination)
	}
	out, err := m.Output(ctx, command...)
	for i, bind := range binds {
		if i < len(out) && out[i] == '1' {
			stale = append(stale, bind)
		}
	}
	return stale, err
}
