// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"fmt"
	"strings"
	"text/tabwriter"

	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/internal/image/ext4"
)

// bytesPerFile is the room that a disk needs for each of its inodes.
const bytesPerFile = 16 << 10

// plan sizes the server's disk, and shows what will be on it.
func (b *build) plan(server *debian.Options) error {
	p, usage := b.project, b.data.usage
	size := debian.ServerSize + usage.Bytes*3/2 + usage.Files*bytesPerFile
	others := p.rows
	p.rows = nil
	for _, i := range b.images {
		size += 4 * i.size // it may be compressed, and an update needs room too
		p.row("image "+i.shortName(), "%s from %s", image.Bytes(i.size), i.source)
	}
	for _, it := range b.data.items {
		if text := it.describe(); text != "" {
			p.row(it.name, "%s", text)
		}
	}
	p.rows = append(p.rows, others...)
	used := p.WithoutUnnecessaryResources()
	for _, key := range used.NetworkNames() {
		if n := used.Networks[key]; n.External {
			p.row("network "+n.Name, "is created in the guest, without the containers of other projects")
		} else if len(n.Ipam.Config) > 0 && b.stack.network(n.Name).Name != "" {
			p.row("network "+n.Name, "keeps its subnet %s", n.Ipam.Config[0].Subnet)
		}
	}
	for _, name := range p.DisabledServiceNames() {
		p.row("service "+name, "is not built in, because its profile is off")
	}
	for _, name := range sorted(p.env.taken) {
		p.row("variable "+name, "from the shell")
	}
	server.Size = cmp.Or(server.Size, min(size>>30<<30, ext4.MaxSize))
	p.note("the project %s from %s, with %s of data, gets a disk of %s and the time zone %s:", p.Name, p.from.Name, image.Bytes(usage.Bytes),
		image.Bytes(server.Size), cmp.Or(server.TimeZone, server.Addon.TimeZone, "UTC"))
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, "  ", strings.Join(p.rows, "\n  "))
	w.Flush()
	p.progress.Note(table.String())
	if p.merged {
		p.note("the guest gets the project merged into one compose.yaml, with the values of its variables")
	}
	if len(b.stack.moved) > 0 && (b.opt.SkipCheck || b.opt.DryRun) {
		p.note("only the usual settings were compared: the check with the guest's Docker compares all of them")
	}
	if b.opt.WithData {
		p.note("all else stays on %s, such as the other files in %s, its firewall rules, and its own programs that the stack connects to", p.from.Name, p.dir)
	}
	if !b.opt.WithData {
		p.note("all volumes start empty: add --with-data to bring those of a stack that has run")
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
