// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"cmp"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"tandem/internal/base/atomicfile"
	"tandem/internal/base/seal"
	"tandem/internal/cluster/registry"
)

// # Why do two files go beyond etcd's supported interface?
//
// etcd has no setting for either job. Each member probes each other member every 4 s with a new TLS handshake, which
// would cost a witness half a gigabyte a day. prober_unsafe.go lengthens that interval. If etcd drops the variable,
// tandem still builds and runs, and TestProberInterval fails.
//
// scrub.go removes the secrets that releases up to 0.8 stored as plain text, once, from a stopped member. etcd's own
// purge deletes only whole log files of 64 MB, and never the current one. Replacing the member would cost a cluster of
// one or two its quorum. The code uses only exported packages of etcd, and a member whose scrub fails starts with its
// old files.
//
// So neither stands in the way of a security update.

// Releases up to 0.8 stored secrets as plain text. After they have been sealed, that text is still in the free pages of
// each member's database, and in its write-ahead log, of which etcd keeps 320 MB. So a member rewrites both once,
// before it starts.

// plainFile is in the directory of a member that has not done so yet.
const plainFile = "plain-secrets"

// HasPlainSecrets reports whether the files of the member in a directory may contain secrets as plain text.
func HasPlainSecrets(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, plainFile))
	return err == nil
}

// scrubIfDue is called before a member starts. Secrets have been sealed if all its CAs are strict.
func scrubIfDue(dir string, strict bool) error {
	switch marker := filepath.Join(dir, plainFile); {
	case !strict:
		return os.WriteFile(marker, nil, 0o600)
	case !HasPlainSecrets(dir):
		return nil
	default:
		if err := scrub(dir); err != nil {
			return err
		}
		return os.Remove(marker)
	}
}

var errNotSealed = errors.New("this member has not caught up with the encryption of the secrets")

// scrub rewrites a member's log and database. The member can still start if scrub fails or is interrupted at any point.
func scrub(dir string) error {
	if _, err := os.Stat(datadir.ToBackendFileName(dir)); err != nil {
		return err
	}
	db := backend.NewDefaultBackend(zap.NewNop(), datadir.ToBackendFileName(dir))
	defer db.Close()
	tx := db.ReadTx()
	tx.RLock()
	applied, _ := schema.UnsafeReadConsistentIndex(tx)
	members, err := schema.UnsafeConfStateFromBackend(zap.NewNop(), tx), checkSealed(tx)
	tx.RUnlock()
	if err != nil {
		return err
	}
	if err := shortenLog(datadir.ToWALDir(dir), applied, members); err != nil {
		return err
	}
	received, _ := filepath.Glob(filepath.Join(datadir.ToSnapDir(dir), "*.snap.db")) // databases that a leader once sent
	for _, path := range received {
		err = errors.Join(err, os.Remove(path))
	}
	return errors.Join(err, db.Defrag())
}

// checkSealed fails unless the database has a key for secrets, and no revision with a plain secret.
func checkSealed(tx backend.UnsafeReader) error {
	var trust registry.Trust
	err := tx.UnsafeForEach(schema.Key, func(_, stored []byte) error {
		var kv mvccpb.KeyValue
		if err := proto.Unmarshal(stored, &kv); err != nil {
			return err
		}
		if string(kv.Key) == trustKey {
			return json.Unmarshal(kv.Value, &trust)
		}
		if record := holderAt(string(kv.Key), kv.Value); record != nil && !allSecrets(record, seal.IsSealed) {
			return errNotSealed
		}
		return nil
	})
	if err == nil && trust.SealKey == "" {
		return errNotSealed
	}
	return err
}

// shortenLog replaces a write-ahead log with one that begins with a snapshot at the last entry that the database has
// applied. The member's vote and all later entries are kept.
func shortenLog(dir string, applied uint64, members *raftpb.ConfState) error {
	snapshots, err := wal.ValidSnapshotEntries(zap.NewNop(), dir)
	if err != nil || len(snapshots) == 0 {
		return cmp.Or(err, wal.ErrSnapshotNotFound)
	}
	start := snapshots[len(snapshots)-1]
	old, err := wal.OpenForRead(zap.NewNop(), dir, start)
	if err != nil {
		return err
	}
	defer old.Close()
	metadata, state, entries, err := old.ReadAll()
	if err != nil {
		return err
	}
	if at := slices.IndexFunc(entries, func(e *raftpb.Entry) bool { return e.GetIndex() == applied }); at >= 0 {
		start, entries = &walpb.Snapshot{Index: &applied, Term: entries[at].Term, ConfState: members}, entries[at+1:]
	}
	if start.GetIndex() != applied || state.GetCommit() < applied { // etcd's next start repairs that
		return errors.New("the member was not stopped in order, so its log and its database differ")
	}
	other := dir + ".other"
	if err := os.RemoveAll(other); err != nil {
		return err
	}
	next, err := wal.Create(zap.NewNop(), other, metadata)
	if err != nil {
		return err
	}
	if err = errors.Join(next.SaveSnapshot(start), next.Save(state, entries), next.Close()); err == nil {
		err = unix.Renameat2(unix.AT_FDCWD, other, unix.AT_FDCWD, dir, unix.RENAME_EXCHANGE)
	}
	return errors.Join(err, atomicfile.SyncDir(filepath.Dir(dir)), os.RemoveAll(other))
}
