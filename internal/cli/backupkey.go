// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"tandem/internal/base/atomicfile"
	"tandem/internal/base/seal"
	"tandem/internal/base/textfile"
	"tandem/internal/host"
)

// The key file of cluster backups has one line: this prefix, and a private key in hexadecimal.
const backupKeyPrefix = "TANDEM-BACKUP-KEY-"

func readBackupKey(path string) (seal.Keys, seal.PublicKey, error) {
	var text []byte
	file, err := os.Open(path)
	if err == nil {
		defer file.Close()
		text, err = io.ReadAll(io.LimitReader(file, 1024))
	}
	if err != nil {
		return nil, "", fmt.Errorf("--key-file %s: %w; give the file that tandem cluster backup --key-file created", path, host.Why(err))
	}
	digits, ours := "", false
	for line := range strings.Lines(string(textfile.Text(text))) { // a key has no #, quotes or spaces of its own
		if line, _, _ = strings.Cut(line, "#"); !ours {
			digits, ours = strings.CutPrefix(strings.Trim(line, " \t\n\"'"), backupKeyPrefix)
		}
	}
	raw, badDigits := hex.DecodeString(digits)
	keys := seal.Keys{}
	public, err := keys.Add(raw)
	if !ours || badDigits != nil || err != nil {
		return nil, "", fmt.Errorf("--key-file %s: this is not the key of a cluster backup: give a file with %s and 64 digits", path, backupKeyPrefix)
	}
	return keys, public, nil
}

// ensureBackupKey reads a key file, or creates it if there is none.
func ensureBackupKey(path string, notes io.Writer) (seal.PublicKey, error) {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		_, public, err := readBackupKey(path)
		return public, err
	}
	keys := seal.Keys{}
	public, err := keys.Generate()
	if err == nil {
		err = atomicfile.Write(path, 0o600, fmt.Appendf(nil, "%s%X\n", backupKeyPrefix, keys[public]))
	}
	if err != nil {
		return "", fmt.Errorf("--key-file %s: %w; name a file that can be written", path, host.Why(err))
	}
	fmt.Fprintf(notes, "A new key is in %s. Keep a copy outside the cluster, apart from the backups.\n", path)
	return public, nil
}
