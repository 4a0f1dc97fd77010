// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"tandem/internal/image/ext4"
)

// sshServer is the package that lets people in by their keys. It is small, makes
// its host keys when the first of them connects, and needs no configured PAM.
const sshServer = "dropbear-bin"

var userName = regexp.MustCompile(`^[a-z_][a-z0-9_-]{0,31}$`)

// validUsers checks names and keys.
func (o *Options) validUsers() error {
	for i, u := range o.Users {
		if !userName.MatchString(u) {
			return fmt.Errorf("user %q: use at most 32 lower-case letters, digits and hyphens", u)
		}
		if u == "root" || slices.Contains(o.Users[:i], u) {
			return fmt.Errorf("user %s already exists in the image: omit it", u)
		}
	}
	for i, k := range o.SSHKeys {
		key, err := SshKey(k)
		if err != nil {
			return err
		}
		o.SSHKeys[i] = key
	}
	return nil
}

// CheckSSHKey says why a line does not belong in an authorized_keys file.
func CheckSSHKey(line string) error {
	_, err := SshKey(line)
	return err
}

// SshKey checks one line of an authorized_keys file (sshd(8)): a type, and base64
// that begins with the same type. Options before it are kept.
func SshKey(line string) (string, error) {
	line = strings.TrimSpace(line)
	words := strings.Fields(line)
	for i := range len(words) - 1 {
		raw, err := base64.StdEncoding.DecodeString(words[i+1])
		if err != nil || len(raw) < 4 {
			continue
		}
		n := uint64(binary.BigEndian.Uint32(raw))
		if 4+n <= uint64(len(raw)) && string(raw[4:4+n]) == words[i] && !strings.ContainsAny(line, "\n\r\x00") {
			return line, nil
		}
	}
	short := line[:min(len(line), 40)]
	if strings.Contains(line, "PRIVATE KEY") {
		return "", fmt.Errorf("this is a private key: give the public key, whose file name ends in .pub")
	}
	return "", fmt.Errorf("ssh key %q is not in authorized_keys format: expected, for example, ssh-ed25519 AAAA... name", short)
}

// users adds those that were asked for to the account files, and puts the keys where the
// ssh server looks for them.
func (r *Rootfs) users(o *Options) {
	passwd, group, shell := "", "", "/bin/sh"
	if r.Exists("/usr/bin/bash") {
		shell = "/bin/bash"
	}
	r.keys(o, "/root", 0)
	for i, u := range o.Users {
		id, home := 1000+i, "/home/"+u
		passwd += fmt.Sprintf("%s:*:%d:%d::%s:%s\n", u, id, id, home, shell)
		group += fmt.Sprintf("%s:*:%d:\n", u, id)
		r.ownedDir(home, 0o755, id)
		r.keys(o, home, id)
		if o.Server {
			r.administrator(u, home, id)
		}
	}
	r.enter(passwd, group)
	r.shells()
}

// shells lists those that somebody has: an ssh server lets nobody in who has another
// (shells(5)).
func (r *Rootfs) shells() {
	known := r.Text("/etc/shells")
	if known == "" {
		known = "# /etc/shells: valid login shells\n/bin/sh\n/usr/bin/sh\n"
	}
	for line := range strings.Lines(r.Text("/etc/passwd")) {
		f := strings.Split(strings.TrimSpace(line), ":")
		shell := f[len(f)-1]
		if strings.HasSuffix(shell, "sh") && r.Exists(shell) && !strings.Contains("\n"+known, "\n"+shell+"\n") {
			known += shell + "\n"
		}
	}
	r.File("/etc/shells", 0o644, known)
}

func (r *Rootfs) keys(o *Options, home string, id int) {
	if len(o.SSHKeys) == 0 {
		return
	}
	r.ownedDir(home+"/.ssh", 0o700, id)
	name := home + "/.ssh/authorized_keys"
	r.File(name, 0o600, strings.Join(o.SSHKeys, "\n")+"\n")
	r.do(r.Fs.SetAttr(name, r.owned(0o600, id)))
}

func (r *Rootfs) owned(mode uint16, id int) ext4.Attr {
	a := r.attr(mode)
	a.UID, a.GID = uint32(id), uint32(id)
	return a
}

func (r *Rootfs) ownedDir(name string, mode uint16, id int) {
	if r.Err == nil {
		r.do(r.Fs.Mkdir(name, r.owned(mode, id)))
	}
}
