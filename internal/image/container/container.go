// SPDX-License-Identifier: Apache-2.0

package container

import (
	"archive/tar"
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"tandem/internal/base/unpack"
	"tandem/internal/image"
	"tandem/internal/image/deb"
	"tandem/internal/image/debian"
	"tandem/internal/image/ext4"
)

// Names of files in a layer that take away what is below (OCI image spec, Layer
// Filesystem Changeset).
const (
	whiteout = ".wh."
	reserved = ".wh..wh."
	opaque   = ".wh..wh..opq"
)

const (
	ours          = "/.tandem" // directory of what tandem adds
	maxLayerFiles = 4 << 20
	maxLayerNames = 256 << 20 // bytes of the names of those
)

// containerRoot is the file system of a guest while the layers of a container go into it.
type containerRoot struct{ *debian.Rootfs }

// writeRoot unpacks the layers, the lowest first, and adds the init.
func (o *PullOptions) writeRoot(ctx context.Context, name string, size int64, layers []v1.Layer, config *v1.ConfigFile, id v1.Hash, busybox []byte) (err error) {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := f.Truncate(size); err != nil {
		return err
	}
	made := config.Created.UTC()
	if made.Unix() < 0 {
		made = time.Unix(0, 0).UTC()
	}
	fsID := [16]byte{}
	raw, _ := hex.DecodeString(id.Hex)
	copy(fsID[:], raw)
	fsID[6], fsID[8] = fsID[6]&0x0f|0x80, fsID[8]&0x3f|0x80
	fs, err := ext4.New(f, ext4.Options{Size: size, UUID: fsID, Label: "root", Time: made})
	if err != nil {
		return err
	}
	r := containerRoot{&debian.Rootfs{Fs: fs, Time: made}}
	total := int64(0)
	for _, l := range layers {
		n, _ := l.Size()
		total += n
	}
	t := o.Archive.Progress.Start(fmt.Sprintf("%d layers", len(layers)), total)
	defer t.Done()
	for i, l := range layers {
		if err := r.layer(ctx, l, t); err != nil {
			return fmt.Errorf("layer %d of %d: %w", i+1, len(layers), debian.Full(err, size))
		}
	}
	if err := r.container(o, config, busybox); err != nil {
		return err
	}
	for _, lost := range r.lost(config) {
		o.Archive.Progress.Note("not carried over: " + lost)
	}
	return fs.Close()
}

// layer unpacks one layer, whose bytes must be those that its digest names.
func (r containerRoot) layer(ctx context.Context, l v1.Layer, t image.Task) error {
	want, err := l.Digest()
	if err != nil {
		return err
	}
	packed, err := l.Compressed()
	if err != nil {
		return fmt.Errorf("%w: try again, or check the registry or directory", err)
	}
	defer packed.Close()
	h := sha256.New()
	in := bufio.NewReaderSize(io.TeeReader(packed, io.MultiWriter(h, debian.TaskWriter{Task: t})), 64<<10)
	head, _ := in.Peek(unpack.MagicSize)
	format := unpack.Detect(head)
	if format != unpack.Gzip && format != unpack.Zstd {
		format = unpack.None // a plain tar begins with a file name, which can look like any magic
	}
	plain, err := format.Open(in)
	if err != nil {
		return err
	}
	defer plain.Close()
	if err := r.changeset(ctx, plain); err != nil {
		return err
	}
	// A layer may have more behind the end of its tar; the digest covers it.
	if _, err := io.Copy(io.Discard, in); err != nil {
		return err
	}
	if got := hex.EncodeToString(h.Sum(nil)); want.Algorithm != "sha256" || got != want.Hex {
		return fmt.Errorf("its checksum is wrong: expected %s, found sha256:%s: fetch or copy it again", want, got)
	}
	return nil
}

// changeset applies the entries of a layer.
func (r containerRoot) changeset(ctx context.Context, in io.Reader) error {
	t := tar.NewReader(in)
	here := map[string]bool{} // names of this layer, and the directories above them
	room := maxLayerNames
	for range maxLayerFiles {
		if err := ctx.Err(); err != nil {
			return err
		}
		h, err := t.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return fmt.Errorf("tar: %w", err)
		}
		name, ok := inside(h.Name)
		if !ok || h.Uid < 0 || h.Gid < 0 {
			return fmt.Errorf("its file %q has an invalid name or owner (user %d)", h.Name, h.Uid)
		}
		if room -= len(name); room < 0 {
			return fmt.Errorf("its file names add up to more than %s", image.Bytes(maxLayerNames))
		}
		dir, base := path.Split(name)
		switch {
		case name == "/":
			err = r.Fs.SetAttr("/", ext4.Attr{Mode: uint16(h.Mode & 0o7777), UID: uint32(h.Uid), GID: uint32(h.Gid), Time: h.ModTime})
		case base == opaque:
			err = r.clear(dir, here)
		case strings.Contains(name, "/"+reserved):
			// of a storage driver, which left it behind
		case strings.HasPrefix(base, whiteout):
			err = r.hide(path.Join(dir, strings.TrimPrefix(base, whiteout)), here)
		default:
			for at := name; !here[at]; at = path.Dir(at) {
				here[at] = true
			}
			err = r.change(name, h, t)
		}
		if err != nil {
			return err
		}
	}
	return fmt.Errorf("it has more than %d files", maxLayerFiles)
}

// inside is a name in a layer as an absolute path; one that climbs is not ok.
func inside(name string) (string, bool) {
	if slices.Contains(strings.Split(name, "/"), "..") || strings.IndexByte(name, 0) >= 0 || len(name) > 4096 {
		return "", false
	}
	return path.Clean("/" + name), true
}

// clear takes away what lower layers have in a directory.
func (r containerRoot) clear(dir string, here map[string]bool) error {
	names, err := r.Fs.Names(dir)
	if errors.Is(err, ext4.ErrNotExist) || errors.Is(err, ext4.ErrNotDir) {
		return nil
	}
	for _, n := range names {
		if err == nil {
			err = r.hide(path.Join(dir, n), here)
		}
	}
	return err
}

// hide takes away what lower layers have under a name. What this layer has there stays, be
// it before the mark or behind it.
func (r containerRoot) hide(name string, here map[string]bool) error {
	if !here[name] {
		return r.Fs.Remove(name)
	}
	if kind, _, err := r.Fs.Stat(name); err != nil || kind != ext4.Dir {
		return nil
	}
	return r.clear(name, here)
}

// change replaces the entry at a path. A directory over a directory
// keeps what is in it.
func (r containerRoot) change(name string, h *tar.Header, body io.Reader) error {
	kind, _, err := r.Fs.Stat(name)
	if err == nil && !(kind == ext4.Dir && h.Typeflag == tar.TypeDir) {
		if err := r.Fs.Remove(name); err != nil {
			return err
		}
	}
	if h.Typeflag == tar.TypeLink {
		target, ok := inside(h.Linkname)
		if !ok {
			return fmt.Errorf("%s is a link to %q", name, h.Linkname)
		}
		return r.Fs.Link(name, target)
	}
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeDir, tar.TypeSymlink, tar.TypeChar, tar.TypeBlock, tar.TypeFifo:
		h.Name = strings.TrimPrefix(name, "/")
		return r.Plain(deb.Entry{Header: h}, body)
	}
	return fmt.Errorf("%s has type %q", name, h.Typeflag)
}

// container adds the init and what it needs.
func (r containerRoot) container(o *PullOptions, config *v1.ConfigFile, busybox []byte) error {
	for _, d := range []string{"/dev", "/proc", "/sys", "/run", "/etc", "/tmp", ours} {
		if !r.Exists(d) {
			mode := uint16(0o755)
			if d == "/tmp" {
				mode = 0o1777
			}
			r.Dir(d, mode)
		}
	}
	host := o.Archive.Hostname
	r.File("/etc/hostname", 0o644, host+"\n")
	r.hosts(host)
	// Whatever the image has there: what DHCP says is written to it.
	r.File("/etc/resolv.conf", 0o644, "")
	for _, v := range slices.Sorted(maps.Keys(config.Config.Volumes)) {
		if v = path.Join("/", v); !r.Exists(v) {
			r.Dir(v, 0o755)
		}
	}
	run, err := r.runScript(o, config)
	if err != nil {
		return err
	}
	r.File(ours+"/busybox", 0o755, string(busybox))
	stop, ok := signalNumber(config.Config.StopSignal)
	if !ok {
		o.Archive.Progress.Note(fmt.Sprintf("its stop signal %q is unknown: SIGTERM is sent instead", config.Config.StopSignal))
	}
	r.File(ours+"/init", 0o755, strings.ReplaceAll(debian.WithShared(debian.ContainerInitOf(o.Archive.Arch)), "@STOP@", strconv.Itoa(stop)))
	r.File(ours+"/udhcpc", 0o755, strings.ReplaceAll(string(debian.UdhcpcScript), "/bin/busybox", ours+"/busybox"))
	r.File(ours+"/run", 0o755, run)
	return r.Err
}

// runScript starts the image's program as its configuration says. Names are
// looked up here, where the files are: the init's shell would find its own.
func (r containerRoot) runScript(o *PullOptions, config *v1.ConfigFile) (string, error) {
	c := config.Config
	argv := slices.Concat(c.Entrypoint, c.Cmd)
	if len(o.Command) > 0 {
		argv = slices.Concat(c.Entrypoint, o.Command)
	}
	if len(argv) == 0 {
		return "", errors.New("it names no program to run: give one after --, for example -- /bin/sh")
	}
	u, err := r.user(c.User)
	if err != nil {
		return "", err
	}
	env := []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "TERM=linux", "HOME=" + u.home, "HOSTNAME=" + o.Archive.Hostname}
	search, dir := "", path.Join("/", c.WorkingDir)
	var s strings.Builder
	fmt.Fprintf(&s, "#!%s/busybox sh\necho $$ >/run/tandem/program\n", ours)
	set := ""
	for _, e := range slices.Concat(env, c.Env, o.Env) {
		key, value, ok := strings.Cut(e, "=")
		if key == "" || !ok {
			continue // there is no such variable
		}
		if key == "PATH" {
			search = value
		}
		set += " " + quote(e)
	}
	program, err := r.find(argv[0], search, dir)
	if err != nil {
		return "", err
	}
	if !r.Exists(dir) {
		r.Dir(dir, 0o755)
	}
	box, as := ours+"/busybox", ""
	if u.uid != 0 || u.gid != 0 {
		r.known(u)
		// What it prints to may be opened again, as /dev/stdout.
		fmt.Fprintf(&s, "%s chown %d /proc/self/fd/0 /proc/self/fd/1 /proc/self/fd/2\n", box, u.uid)
		as = fmt.Sprintf("start-stop-daemon -S -c %d:%d -x %s -a %s -- ", u.uid, u.gid, quote(program), box)
	}
	// env, since a shell can't set variables with dots in their names.
	fmt.Fprintf(&s, "cd %s || exit 125\nexec %s %senv -i%s %s", quote(dir), box, as, set, quote(program))
	for _, a := range argv[1:] {
		s.WriteString(" " + quote(a))
	}
	s.WriteString("\n")
	return s.String(), nil
}

// quote makes one word of a shell of any text.
func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// find is the path of a program, as execvp(3) would find it.
func (r containerRoot) find(program, search, dir string) (string, error) {
	if strings.Contains(program, "/") {
		if !path.IsAbs(program) {
			program = path.Join(dir, program)
		}
		if !r.leads(program) {
			return "", fmt.Errorf("its program %s is not in the image", program)
		}
		return program, nil
	}
	for _, d := range strings.Split(search, ":") {
		if p := path.Join("/", d, program); r.leads(p) {
			return p, nil
		}
	}
	return "", fmt.Errorf("its program %s is not in its PATH, %s", program, search)
}

// leads reports whether a name leads to a file, through symbolic links.
func (r containerRoot) leads(name string) bool {
	_, err := r.Fs.Names(name)
	return errors.Is(err, ext4.ErrNotDir)
}

type user struct {
	uid, gid uint64
	home     string
}

// user reads USER[:GROUP], names or numbers, with the image's own account files.
func (r containerRoot) user(spec string) (u user, err error) {
	name, group, hasGroup := strings.Cut(spec, ":")
	if name == "" {
		name = "0"
	}
	u.home = "/"
	line := r.account("/etc/passwd", name)
	if len(line) >= 6 {
		u.gid, _ = strconv.ParseUint(line[3], 10, 32)
		u.home = line[5]
	} else if name == "0" {
		u.home = "/root"
	}
	if u.uid, err = number(name, line); err != nil {
		return u, fmt.Errorf("its user %s is not in its /etc/passwd", name)
	}
	if hasGroup && group != "" {
		if u.gid, err = number(group, r.account("/etc/group", group)); err != nil {
			return u, fmt.Errorf("its group %s is not in its /etc/group", group)
		}
	}
	return u, nil
}

func number(name string, line []string) (uint64, error) {
	if len(line) >= 3 {
		name = line[2]
	}
	return strconv.ParseUint(name, 10, 32)
}

// account finds a line by its name or number.
func (r containerRoot) account(file, name string) []string {
	text, _ := r.Fs.ReadFile(file)
	for line := range strings.Lines(string(text)) {
		if f := strings.Split(strings.TrimSpace(line), ":"); len(f) >= 3 && (f[0] == name || f[2] == name) {
			return f
		}
	}
	return nil
}
