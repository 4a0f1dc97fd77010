// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"

	"tandem/internal/host"
)

// An outputKind is a kind of file that a command writes. A nightly job may replace its earlier output, but a mistyped name must not cost a key or a disk.
type outputKind struct {
	name  string
	start *regexp.Regexp // matches how such a file begins
}

var (
	backupOutput    = outputKind{"a cluster backup", regexp.MustCompile(`^\x{feff}?\s*\{\s*"version":\s*\d+,\s*"made":`)}
	exportOutput    = outputKind{"an exported snapshot", regexp.MustCompile(`^tandem snapshot stream `)}
	recordingOutput = outputKind{"a recording", regexp.MustCompile(`^TANDEMLG`)}
	pictureOutput   = outputKind{"a PNG file", regexp.MustCompile(`^.PNG\r\n`)}
)

// mayReplace refuses a file or a block device that holds other data. Pipes and character devices are not read.
func (k outputKind) mayReplace(path string) error {
	if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() && st.Mode().Type() != fs.ModeDevice {
		return nil //nolint:nilerr // the write reports a path that can't be used
	}
	start, err := readStart(path, 256)
	if err != nil {
		return fmt.Errorf("%s exists, and can't be read: %w; name another file", path, host.Why(err))
	}
	if len(start) > 0 && !k.start.Match(start) {
		return usageError{fmt.Errorf("%s is not %s, and this would overwrite it: name another file, or remove this one", path, k.name)}
	}
	return nil
}
