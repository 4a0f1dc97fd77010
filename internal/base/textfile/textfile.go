// SPDX-License-Identifier: Apache-2.0

// Package textfile reads text as editors and shells save it: Notepad may put a byte order mark
// in front, PowerShell redirects output as UTF-16, and both end lines with CRLF.
package textfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

const byteOrderMark = "\ufeff"

// UTF8 returns the contents of a text file as UTF-8 without a byte order mark. UTF-16 is
// recognized by its mark, or by a first character that is ASCII. Other bytes stay as they are.
func UTF8(b []byte) []byte {
	if e := encodingOf(b); e != nil {
		if decoded, err := e.NewDecoder().Bytes(b); err == nil {
			b = decoded
		}
	}
	return bytes.TrimPrefix(b, []byte(byteOrderMark))
}

func encodingOf(b []byte) encoding.Encoding {
	has := func(mark string) bool { return bytes.HasPrefix(b, []byte(mark)) }
	ascii := func(c byte) bool { return 0 < c && c < utf8.RuneSelf }
	switch {
	case len(b) < 2 || len(b)%2 != 0:
		return nil
	case has("\xff\xfe\x00\x00"), has("\x00\x00\xfe\xff"):
		return utf32.UTF32(utf32.LittleEndian, utf32.UseBOM)
	case has("\xff\xfe"), ascii(b[0]) && b[1] == 0:
		return unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	case has("\xfe\xff"), b[0] == 0 && ascii(b[1]):
		return unicode.UTF16(unicode.BigEndian, unicode.UseBOM)
	}
	return nil
}

// UnixLines ends every line with LF, whether it ended with CRLF or, in a file without any LF, with CR.
func UnixLines(b []byte) []byte {
	if !bytes.Contains(b, []byte("\n")) {
		return bytes.ReplaceAll(b, []byte("\r"), []byte("\n"))
	}
	return bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n"))
}

// Text applies UTF8 and UnixLines.
func Text(b []byte) []byte { return UnixLines(UTF8(b)) }

// Position returns the line and the column, both counted from 1, of the byte at an offset.
func Position(text []byte, offset int) (line, column int) {
	before := text[:min(max(offset, 0), len(text))]
	start := bytes.LastIndexByte(before, '\n') + 1
	return 1 + bytes.Count(before, []byte("\n")), 1 + utf8.RuneCount(before[start:])
}

// JSON decodes a JSON file into v. An error says in which line it is.
func JSON(b []byte, v any) error {
	text := Text(b)
	err := json.Unmarshal(text, v)
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch {
	case err == nil:
		return nil
	case len(bytes.TrimSpace(text)) == 0:
		return errors.New("the file is empty")
	case errors.As(err, &syntax):
		line, column := Position(text, int(syntax.Offset)-1)
		return fmt.Errorf("line %d, column %d: %w", line, column, err)
	case errors.As(err, &kind) && kind.Field != "":
		line, _ := Position(text, int(kind.Offset)-1)
		return fmt.Errorf("line %d: %s can't be a JSON %s", line, kind.Field, kind.Value)
	case kind != nil:
		return fmt.Errorf("the file holds a JSON %s", kind.Value)
	}
	return err
}

// Read is os.ReadFile for a path that a user has given, and that may name a disk or a device by mistake.
func Read(path string, limit int64) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	tooLarge := &fs.PathError{Op: "read", Path: path, Err: fmt.Errorf("the file is larger than the limit of %d MiB", limit>>20)}
	if info, err := file.Stat(); err == nil && info.Size() > limit {
		return nil, tooLarge
	}
	b, err := io.ReadAll(io.LimitReader(file, limit+1))
	if int64(len(b)) > limit {
		return nil, tooLarge
	}
	return b, err
}
