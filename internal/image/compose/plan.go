// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/internal/image/ext4"
	"tandem/internal/image/origin"
)

// bytesPerFile is the room that a disk needs for each of its inodes.
const bytesPerFile = 16 << 10

// plan sizes the server's disk, and shows what will be on it.
func (b *build) plan(server *debian.Options) error {
	p, usage := b.project, b.data.usage
	size := debian.ServerSize + usage.Bytes*3/2 + usage.Files*bytesPerFile
	var rows []string
	for _, i := range b.images {
		size += 4 * i.size // it may be compressed, and an update needs room too
		rows = append(rows, fmt.Sprintf("image %s\t%s from %s", i.shortName(), image.Bytes(i.size), i.source))
	}
	for _, it := range b.data.items {
		if row := origin.OneLine(it.name) + "\t" + origin.OneLine(it.describe()); it.describe() != "" && !slices.Contains(rows, row) {
			rows = append(rows, row)
		}
	}
	used := p.WithoutUnnecessaryResources()
	for _, key := range used.NetworkNames() {
		if n := used.Networks[key]; n.External {
			rows = append(rows, "network "+origin.OneLine(n.Name)+"\tis created in the guest, without the containers of other projects")
		}
	}
	for _, name := range p.DisabledServiceNames() {
		rows = append(rows, "service "+name+"\tis not built in, because its profile is off")
	}
	for _, name := range sorted(p.env.taken) {
		rows = append(rows, "variable "+origin.OneLine(name)+"\tfrom the shell")
	}
	server.Size = cmp.Or(server.Size, min(size>>30<<30, ext4.MaxSize))
	p.note("the project %s from %s, with %s of data, gets a disk of %s and the time zone %s:", p.Name, p.from.Name, image.Bytes(usage.Bytes),
		image.Bytes(server.Size), cmp.Or(server.TimeZone, server.Addon.TimeZone, "UTC"))
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, "  ", strings.Join(rows, "\n  "))
	w.Flush()
	p.progress.Note(table.String())
	if p.merged {
		p.note("the guest gets the project merged into one compose.yaml, with the values of its variables")
	}
	if !b.opt.WithData {
		p.note("all volumes start empty: add --with-data to bring those of a stack that has run")
	} else if len(b.stack.containers) == 0 {
		p.warn(p.from.Name, "it has no container of %s: if the stack has another name, set COMPOSE_PROJECT_NAME in .env", p.Name)
	}
	if usage.Bytes > server.Size {
		return fmt.Errorf("the data does not fit on %s: give a --size of up to %s, or name what to skip with --leave-out", image.Bytes(server.Size), image.Bytes(ext4.MaxSize))
	}
	return nil
}

// describe says what becomes of an item, unless another item says it.
func (it *item) describe() string {
	place := ""
	if it.isMount && it.guest != it.path && !contains(guestDir, it.guest) {
		place = ", at " + it.guest
	}
	switch {
	case it.fate == guestsOwn:
		return "is the guest's own"
	case it.fate == elsewhere:
		return "is not copied: the guest mounts it itself"
	case it.fate == empty && (it.isMount || it.written == ""):
		return "starts empty" + place
	case it.usage.Files > 1:
		return fmt.Sprintf("%s in %d files%s", image.Bytes(it.usage.Bytes), it.usage.Files, place)
	case it.usage.Files == 1:
		return image.Bytes(it.usage.Bytes) + place
	}
	return ""
}
