// SPDX-License-Identifier: Apache-2.0

package wire

// What tandem's clients and store say to each other of who uses a disk. Other servers are
// never told.
const (
	// OptUser says for which VM the client opens the export that it chooses next. Its data
	// are a User.
	OptUser = 0x7466
	// OptFree says that the VM to which an export belongs will not use it again: Free.
	OptFree = 0x7467
	// OptEvict is OptFree that disconnects whoever still uses the export.
	OptEvict = 0x7476
	// InfoUser tells whose an export is, a User behind the newest epoch, 64 bits.
	InfoUser = 0x7466
)

// User is a VM that uses a disk.
type User struct {
	Realm string // tells VMs of one name apart: the identity of their arbiter, or a token of the process
	VM    string

	Many bool // others that say so too may write at the same time
	Back bool // it has lost its connection: it may go on if nobody had the disk meanwhile
}

// Known reports whether the client has said who it is.
func (u User) Known() bool { return u.Realm != "" }

// Is reports whether both are the same VM.
func (u User) Is(v User) bool { return u.Realm == v.Realm && u.VM == v.VM }

// Flags of a User.
const (
	userMany = 1 << iota
	userBack
)

// Append encodes it: flags8 length8 realm length8 vm.
func (u User) Append(b []byte) []byte {
	flags := byte(0)
	if u.Many {
		flags |= userMany
	}
	if u.Back {
		flags |= userBack
	}
	return appendText(appendText(append(b, flags), u.Realm), u.VM)
}

func appendText(b []byte, s string) []byte {
	s = s[:min(len(s), 255)]
	return append(append(b, byte(len(s))), s...)
}

// ParseUser decodes a User, and returns what follows it.
func ParseUser(b []byte) (u User, rest []byte, ok bool) {
	if len(b) < 1 {
		return u, nil, false
	}
	flags := b[0]
	u.Many, u.Back = flags&userMany != 0, flags&userBack != 0
	if u.Realm, b, ok = parseText(b[1:]); !ok {
		return User{}, nil, false
	}
	if u.VM, b, ok = parseText(b); !ok {
		return User{}, nil, false
	}
	return u, b, true
}

func parseText(b []byte) (s string, rest []byte, ok bool) {
	if len(b) < 1 || len(b)-1 < int(b[0]) {
		return "", nil, false
	}
	end := 1 + int(b[0])
	return string(b[1:end]), b[end:], true
}

// Free gives up an export, if it still belongs to the VM that the client knows of.
type Free struct {
	From   User
	Export string
}

// Append encodes it.
func (f Free) Append(b []byte) []byte { return append(f.From.Append(b), f.Export...) }

// ParseFree is the inverse of Append.
func ParseFree(b []byte) (f Free, ok bool) {
	f.From, b, ok = ParseUser(b)
	f.Export = string(b)
	return f, ok
}
