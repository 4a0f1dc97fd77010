// SPDX-License-Identifier: Apache-2.0

// Package origin reads from the machine that a Compose project comes from, which is this host or one that ssh reaches: its files, its
// jobs, and what its Docker knows. It changes nothing there, except that it stops and starts containers.
//
// # Why does a move not stop the unit that runs the stack?
//
// Stopping a unit runs its ExecStop, which is often docker compose down. Starting it again after a failed build runs
// docker compose up, which replaces the containers that differ from the files. Both delete data. So tandem uses only
// docker stop and docker start, and refuses while a unit would react to them. The remedy is an edit and systemctl
// daemon-reload, which causes no outage.
package origin

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"

	"tandem/internal/base/steady"
	"tandem/internal/image/internal/fileio"
)

const (
	maxOutput = 64 << 20 // bytes that a command may print, unless they are streamed
	maxText   = 1 << 20  // bytes for ReadFile
	maxPath   = 4096
)

// Machine is where a project comes from.
type Machine struct {
	Files
	Name string            // for people
	Env  map[string]string // of the user's shell

	login   []string // the arguments of ssh; nil for this host
	sockets string   // the directory of ssh's shared connection
	isUser  bool     // the ssh user is not root, and has the command sudo
	sudo    sudo
}

// Files are the files of a Machine. All paths are absolute.
type Files interface {
	// Stat follows symbolic links. A path that does not exist has the zero Info.
	Stat(ctx context.Context, paths ...string) ([]Info, error)
	ReadFile(ctx context.Context, path string) ([]byte, error)
	// Measure also finds the files that Walk could not read.
	Measure(ctx context.Context, s Selection) (Usage, error)
	// Walk streams files with all their attributes. It leaves sockets out. Unless the selection is shallow, it fails with
	// ErrChanged if the files were not all as they are streamed at one moment.
	Walk(ctx context.Context, s Selection, fn func(*tar.Header, io.Reader) error) error
}

// Info describes a file.
type Info struct {
	Real string      // its path without symbolic links
	Type fs.FileMode // 0 for a regular file
	Size int64
}

// Exists reports whether there is such a file.
func (i Info) Exists() bool { return i.Real != "" }

// Selection is some files and directories.
type Selection struct {
	Paths, Except []string
	Shallow       bool // without the directories' contents
}

// hasException reports whether a directory may change because of a file that is not selected.
func (s Selection) hasException(dir string) bool {
	return slices.ContainsFunc(s.Except, func(path string) bool { return filepath.Dir(path) == dir })
}

// compareListings returns ErrChanged unless two listings of a Selection are equal.
func compareListings[V comparable](before, after map[string]V) error {
	var changed []string
	for _, pair := range [][2]map[string]V{{before, after}, {after, before}} {
		for path, was := range pair[0] {
			if now, exists := pair[1][path]; !exists || now != was {
				changed = append(changed, path)
			}
		}
	}
	if len(changed) == 0 {
		return nil
	}
	return steady.Changed(slices.Max(changed)) // a file says more than its directory
}

// Usage is the size of a Selection, without its holes.
type Usage struct{ Bytes, Files int64 }

// ErrChanged is the error of a Walk that is complete, but not consistent.
var ErrChanged = steady.ErrChanged

// Open connects to the machine of a path or of ssh://[USER@]HOST[:PORT]/PATH, and returns the absolute path there.
func Open(ctx context.Context, address string) (m *Machine, path string, err error) {
	rest, isRemote := strings.CutPrefix(address, "ssh://")
	if !isRemote {
		path, err = filepath.Abs(address)
		return &Machine{Files: localFiles{}, Name: "this host", Env: variables(os.Environ())}, path, err
	}
	host, path, _ := strings.Cut(rest, "/")
	u, err := url.Parse("ssh://" + host)
	if err != nil || u.Hostname() == "" || path == "" {
		return nil, "", errors.New("write ssh://USER@HOST/PATH, with the absolute path of the project")
	}
	m = &Machine{Name: u.Hostname()}
	m.Files = remoteFiles{m}
	if u.Port() != "" {
		m.login = append(m.login, "-p", u.Port())
	}
	if u.User != nil {
		m.login = append(m.login, "-l", u.User.Username())
	}
	m.login = append(m.login, "--", u.Hostname())
	if m.sockets, err = os.MkdirTemp("/tmp", "tandem-ssh-"); err != nil { // $TMPDIR may be too long for a socket
		return nil, "", err
	}
	env, err := m.Output(ctx, "env", "-0")
	if err != nil {
		m.Close()
		return nil, "", fmt.Errorf("%w: check that ssh can log in there", err)
	}
	m.Env = variables(strings.Split(string(env), "\x00"))
	return m, m.Resolve("/", path), nil
}

func variables(list []string) map[string]string {
	env := map[string]string{}
	for _, v := range list {
		if name, value, ok := strings.Cut(v, "="); ok {
			env[name] = value
		}
	}
	return env
}

// Close ends the connection.
func (m *Machine) Close() {
	if m.IsRemote() {
		_ = exec.Command("ssh", append([]string{"-S", m.sockets + "/ssh", "-O", "exit"}, m.login...)...).Run() // it may have ended already
		_ = os.RemoveAll(m.sockets)
	}
}

// IsRemote reports whether the machine is reached by ssh.
func (m *Machine) IsRemote() bool { return m.login != nil }

// Resolve makes a path absolute that may be relative to dir, or begin with ~.
func (m *Machine) Resolve(dir, path string) string {
	if rest, ok := strings.CutPrefix(path, "~"); ok {
		return filepath.Join("/", m.Env["HOME"], rest)
	}
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(dir, path)
}

// TimeZone returns the name of the machine's time zone, or "".
func (m *Machine) TimeZone(ctx context.Context) string {
	zone := strings.TrimPrefix(m.Env["TZ"], ":")
	if info, err := m.Stat(ctx, m.Resolve("/usr/share/zoneinfo", cmp.Or(zone, "/etc/localtime"))); err == nil {
		if _, name, ok := strings.Cut(info[0].Real, "/zoneinfo/"); ok {
			return name
		}
	}
	text, _ := m.ReadFile(ctx, "/etc/timezone")
	return cmp.Or(zone, strings.TrimSpace(string(text)))
}

// Output runs a command and returns what it prints.
func (m *Machine) Output(ctx context.Context, command ...string) (out []byte, err error) {
	err = m.Stream(ctx, command, func(r io.Reader) (err error) { out, err = fileio.ReadAll(r, maxOutput); return err })
	return out, err
}

// Stream runs a command, whose output read must read to its end.
func (m *Machine) Stream(ctx context.Context, command []string, read func(io.Reader) error) error {
	command, input := m.sudo.wrap(command)
	if m.IsRemote() { // one connection serves all commands, so a password is asked for once
		ssh := []string{"ssh", "-T", "-S", m.sockets + "/ssh", "-o", "ControlMaster=auto", "-o", "ControlPersist=1h", "-o", "ServerAliveInterval=30"}
		command = append(append(ssh, m.login...), Quote(command...))
	}
	var said lastWords
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdin, cmd.Stderr, cmd.WaitDelay = input, &said, time.Second
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { out.Close() })() // ssh's shared connection holds the other end
	unread := read(out)
	if unread != nil {
		_ = cmd.Process.Kill()
	}
	exit, failed := errors.AsType[*exec.ExitError](cmd.Wait())
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(unread, io.ErrUnexpectedEOF):
		return fmt.Errorf("the data from %s broke off: %s", m.Name, cmp.Or(OneLine(string(said)), "check the connection"))
	case unread == nil && failed:
		return &commandError{fmt.Sprintf("on %s: %s", m.Name, cmp.Or(OneLine(string(said)), exit.Error())), exit.ExitCode()}
	}
	return unread
}

type commandError struct {
	text string
	code int
}

func (e *commandError) Error() string { return e.text }

// lastWords keeps the end of what is written to it.
type lastWords []byte

func (l *lastWords) Write(b []byte) (int, error) {
	*l = append(*l, b...)
	*l = (*l)[max(0, len(*l)-500):]
	return len(b), nil
}

// OneLine makes another program's text safe to print in a line.
func OneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " ")
}

// Quote writes words for a shell.
func Quote(words ...string) string {
	var list []string
	for _, w := range words {
		plain := "abcdefghijklmnopqrstuvwxyz0123456789_-./"
		if strings.HasPrefix(w, "--") {
			plain += "=:"
		}
		if w == "" || strings.Trim(w, plain) != "" {
			w = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
		list = append(list, w)
	}
	return strings.Join(list, " ")
}
