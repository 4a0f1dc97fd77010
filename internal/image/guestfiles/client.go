// SPDX-License-Identifier: Apache-2.0

package guestfiles

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"
	"sync"
	"unicode"

	"tandem/client"
	"tandem/internal/image/tree"
)

// Client reads the files of one moment. Several goroutines can use it. To interrupt it, close its connection.
type Client struct {
	Greeting
	// Memory bounds the bytes of a listing, and those of all listings on the way down a tree.
	Memory int

	mu     sync.Mutex
	out    io.Writer
	in     *bufio.Reader
	broken error
}

// Refusal is why one path can't be read. After any other error, a Client is of no more use.
type Refusal struct {
	Text    string
	Missing bool
}

func (r *Refusal) Error() string { return r.Text }

// Is makes the Refusal for a missing path an fs.ErrNotExist.
func (r *Refusal) Is(target error) bool { return r.Missing && target == fs.ErrNotExist }

// ErrBroken is the error of a Client whose server has ended without a reason, or does not keep to the protocol.
var ErrBroken = errors.New("the reader of the guest's files has ended early: see tandem task list, and try again")

// Connect waits until the server is ready.
func Connect(conn io.ReadWriter) (*Client, error) {
	c := &Client{Memory: maxListing, out: conn, in: bufio.NewReaderSize(conn, 64<<10)}
	r, err := c.receive(request{}, nil)
	c.Greeting = r.Greeting
	return c, err
}

// Err returns why the Client is of no more use, or nil.
func (c *Client) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.broken
}

// ask does one request. The bytes of the answer go into a buffer, if there is one.
func (c *Client) ask(q request, into []byte) (r reply, err error) {
	if len(q.Path) > maxPath {
		return r, &Refusal{Text: "the path has more than 16 KiB"}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.broken != nil {
		return r, c.broken
	}
	_ = json.NewEncoder(c.out).Encode(q) // a server that has ended may have said why
	if r, c.broken = c.receive(q, into); c.broken != nil {
		return r, c.broken
	}
	if r.Refusal != "" {
		return r, &Refusal{printable(r.Refusal), r.Missing}
	}
	return r, nil
}

func (c *Client) receive(q request, into []byte) (r reply, err error) {
	switch err := c.readLine(&r.answer); {
	case err == nil && r.Error != "":
		return r, errors.New(printable(r.Error))
	case err != nil, r.Files < 0, r.Bytes < 0, r.Bytes > rangeSize*tree.MaxExtents, into != nil && r.Bytes > len(into):
		return r, ErrBroken
	}
	for i := range r.Warnings {
		r.Warnings[i] = printable(r.Warnings[i])
	}
	for bytes := 0; len(r.files) < r.Files; {
		var f File
		if c.readLine(&f) != nil || bytes > q.Length {
			return r, ErrBroken
		}
		r.files, bytes = append(r.files, f.checked()), bytes+f.memory()
	}
	if r.data = into; into == nil {
		r.data = make([]byte, r.Bytes)
	}
	r.data = r.data[:r.Bytes]
	if _, err := io.ReadFull(c.in, r.data); err != nil {
		return r, ErrBroken
	}
	return r, nil
}

func (c *Client) readLine(v any) error {
	var line []byte
	for len(line) < maxLine {
		part, err := c.in.ReadSlice('\n')
		if line = append(line, part...); err == nil {
			return json.Unmarshal(line, v)
		} else if !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
	}
	return ErrBroken
}

// printable keeps a guest's names in a message from controlling a terminal.
func printable(text string) string {
	const maxMessage = 2000
	if strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		text = client.GuestName(text).String()
	}
	return fmt.Sprintf("%.*s", maxMessage, text)
}

func (f File) checked() File {
	f.Warning, f.Error = printable(f.Warning), printable(f.Error)
	if KindOf(f.Type) == 0 {
		f.Type = ""
	}
	if f.Error == "" && (f.Type == "" || f.Size < 0 || strings.Contains(string(f.Target), "\x00")) {
		f.Error = "its inode is damaged"
	}
	return f
}

// Found is a File with the way to it.
type Found struct {
	File
	Path     string // without symbolic links
	Warnings []string
}

// Stat returns the file that a path leads to, with its extended attributes. Unless follow is set, that may be a symbolic link.
func (c *Client) Stat(name string, follow bool) (Found, error) {
	r, err := c.ask(request{Op: opStat, Path: client.GuestName(name), Follow: follow, Xattrs: true}, nil)
	switch {
	case err != nil:
		return Found{}, err
	case len(r.files) != 1:
		return Found{}, ErrBroken
	case r.files[0].Error != "":
		return Found{}, &Refusal{Text: r.files[0].Error}
	}
	return Found{r.files[0], path.Join("/", string(r.Path)), r.Warnings}, nil
}

// Find is Stat for a path as a person gives it: by its bytes, or spelled as in a listing.
func (c *Client) Find(typed string) (Found, error) {
	found, err := c.Stat(typed, true)
	var spelled client.GuestName
	if errors.Is(err, fs.ErrNotExist) && spelled.UnmarshalText([]byte(typed)) == nil && string(spelled) != typed {
		found, err = c.Stat(string(spelled), true)
	}
	if refusal := (*Refusal)(nil); errors.As(err, &refusal) && !refusal.Missing {
		return found, &Refusal{Text: fmt.Sprintf("read %s: %s", printable(typed), refusal.Text)}
	}
	return found, err
}

// List returns the files of a directory in the order of their names. One whose name is not valid, or is repeated, has only an Error.
func (c *Client) List(dir string, withXattrs bool) ([]File, error) {
	return c.list(dir, withXattrs, c.Memory)
}

func (c *Client) list(dir string, withXattrs bool, memory int) ([]File, error) {
	r, err := c.ask(request{Op: opList, Path: client.GuestName(dir), Follow: true, Xattrs: withXattrs, Length: max(memory, 1)}, nil)
	last := client.GuestName("")
	for i, f := range r.files {
		if f.Name <= last || f.Name == "." || f.Name == ".." || strings.ContainsAny(string(f.Name), "/\x00") {
			r.files[i] = File{GuestFile: client.GuestFile{Error: "the directory has the invalid or repeated name " + fmt.Sprintf("%.255q", string(f.Name))}}
		} else {
			last = f.Name
		}
	}
	return r.files, err
}

// Listing describes a directory with its files, or another file by itself.
func (c *Client) Listing(f Found) (client.GuestListing, error) {
	l := client.GuestListing{Time: c.Time, Path: client.GuestName(f.Path), Type: f.Type, Files: []client.GuestFile{}}
	l.Warnings = append(append(l.Warnings, c.Warnings...), f.Warnings...)
	files, err := []File{f.File}, error(nil)
	if f.Type == client.TypeDirectory {
		files, err = c.List(f.Path, false)
	}
	for _, f := range files {
		l.Files = append(l.Files, f.GuestFile)
	}
	return l, err
}

// ReadAt fills a buffer from a regular file, which must have that many bytes.
func (c *Client) ReadAt(name string, b []byte, at int64) error {
	for len(b) > 0 {
		part := b[:min(len(b), maxRead)]
		r, err := c.ask(request{Op: opRead, Path: client.GuestName(name), Offset: at, Length: len(part)}, part)
		if err != nil {
			return err
		}
		if len(r.data) < len(part) {
			return &Refusal{Text: "it is shorter than its size"}
		}
		b, at = b[len(part):], at+int64(len(part))
	}
	return nil
}

// Ranges returns the parts of a regular file that are no holes, in order.
func (c *Client) Ranges(name string, size int64) ([]Range, error) {
	r, err := c.ask(request{Op: opRanges, Path: client.GuestName(name)}, nil)
	if err != nil {
		return nil, err
	}
	list := make([]Range, len(r.data)/rangeSize)
	if _, err := binary.Decode(r.data, binary.LittleEndian, list); err != nil {
		return nil, ErrBroken
	}
	end := int64(0)
	for _, part := range list {
		if part.Offset < end || part.Length <= 0 || part.Length > size-part.Offset {
			return nil, ErrBroken
		}
		end = part.Offset + part.Length
	}
	return list, nil
}

// CopyRange writes a part of a regular file.
func (c *Client) CopyRange(to io.Writer, name string, part Range) error {
	b := make([]byte, min(part.Length, maxRead))
	for ; part.Length > 0; part.Offset, part.Length = part.Offset+int64(len(b)), part.Length-int64(len(b)) {
		b = b[:min(part.Length, maxRead)]
		if err := c.ReadAt(name, b, part.Offset); err != nil {
			return err
		}
		if _, err := to.Write(b); err != nil {
			return err
		}
	}
	return nil
}
