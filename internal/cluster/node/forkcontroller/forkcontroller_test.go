// SPDX-License-Identifier: Apache-2.0

package forkcontroller

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"tandem/internal/cluster/fork"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/member"
	"tandem/internal/cluster/node/recordstest"
)

// What a daemon of release 0.10 has left half done is taken over, and survives another restart.
func TestLoadOfRelease10(t *testing.T) {
	for file, c := range map[string]struct {
		text     string
		keepsLog bool
	}{
		"etcd/fork.json": {`{"above":4,"claims":{"db":{"epoch":3,"owner":"A","disk":0,"node":"a"}},"off":["a"],"cause":2}`, true},
		"etcd.filling":   {"", false},
	} {
		lh, rc := recordstest.Host(t, "b")
		ring, log := keyring.New(lh), filepath.Join(lh.State, local.EtcdDir)
		if err := os.MkdirAll(log, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(lh.State, file), []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			ct := NewController(Parts{Local: lh, Records: rc, Keyring: ring, Member: member.NewMember(member.Parts{Local: lh, Records: rc, Keyring: ring})})
			err := ct.Load(t.Context())
			_, missing := os.Stat(log)
			f := ct.machine.Saved().Fork
			isPending := f != nil && f.Above == 4 && f.Cause == fork.OnDemand && f.Claims["db"].Owner == "A" && len(f.Off) == 1
			if err != nil || (missing == nil) != c.keepsLog || isPending != c.keepsLog {
				t.Errorf("%s: error %v, log %v, fork %+v", file, err, missing, f)
			}
		}
	}
}

// Each start of the member runs actions, and the daemon ends if they fail. Only a fork that can't be stored may cause that.
func TestFullDriveStopsOnlyForks(t *testing.T) {
	for name, c := range map[string]struct {
		text  string
		fails bool
	}{
		"nothing has changed":          {`{}`, false},
		"an outlived backup has ended": {`{"outlived":["B"]}`, false},
		"a fork is dropped":            {`{"fork":{"above":4}}`, true},
	} {
		lh, rc := recordstest.Host(t, "b")
		ct, path := NewController(Parts{Local: lh, Records: rc}), filepath.Join(lh.State, local.ForkFile)
		if err := errors.Join(os.WriteFile(path, []byte(c.text), 0o600), ct.Load(t.Context()), os.Remove(path), os.MkdirAll(path+"/obstacle", 0o700)); err != nil {
			t.Fatal(err)
		}
		ct.machine.Watch(fork.Sight{})
		if err := ct.run(t.Context(), nil, ct.machine.AfterStart(fork.Sight{})); (err != nil) != c.fails {
			t.Errorf("%s: error %v", name, err)
		}
	}
}
