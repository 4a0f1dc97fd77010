// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/base/seal"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// A backup brings secrets to another cluster only with its key. Without the key, the recovery lists what is missing.
func TestBackupOfSecrets(t *testing.T) {
	t.Parallel()
	l := lab.New(t, "a", "b")
	l.FormCluster("a")
	l.FormCluster("b")
	l.Must(errors.Join(os.WriteFile(l.Path("firmware"), idleFirmware, 0o644), os.Mkdir(l.Path("archive"), 0o700)))
	l.AddArchive(l.Path("archive"), "--upload-rate", "1M")
	l.Ask("a", "create", "db", "--firmware", l.Path("firmware"), "--memory", "32M", "--archive", "offsite")
	l.Ask("a", "notify", "add", "hook", "--webhook", webhook)
	l.Must(client.NewClient(l.Path("a", "run")).SetSecret(t.Context(), "db", client.SecretRequest{Name: "login", Value: checkPassword}))
	l.Ask("a", "cluster", "token", "create", "--name", "monitor", "--role", "view")

	file, key, otherKey := l.Path("backup"), l.Path("key"), l.Path("other-key")
	l.Ask("a", "cluster", "backup", file, "--key-file", otherKey)
	l.Ask("a", "cluster", "backup", file, "--key-file", key)
	if found := regexp.MustCompile(checkPassword + "|TANDEM-KEY|" + webhook).Find(lab.Must(os.ReadFile(file))); found != nil {
		t.Errorf("the backup shows %s", found)
	}
	l.Refused("a", "cluster backup "+key+" --key-file "+key, "overwrite")
	l.Refused("b", "cluster recover --from "+file+" --key-file "+otherKey, "another key")
	l.Refused("b", "cluster recover --from "+file+" --key-file "+file, "not the key")
	if said := l.Ask("b", "cluster", "recover", "--from", file); strings.Count(said, "still missing") != 3 {
		t.Errorf("without the key:\n%s", said)
	}
	if said := l.Ask("b", "cluster", "recover", "--from", file, "--key-file", key); strings.Count(said, "restored") != 3 { // The token is there already.
		t.Errorf("with the key:\n%s", said)
	}
	if was, is := secretsOf(l, "a"), secretsOf(l, "b"); was != is || !strings.Contains(is, checkPassword) {
		t.Errorf("the first cluster has %s, and the second %s", was, is)
	}
}

// A backup brings back a fence device with its password.
func TestBackupOfFenceDevice(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c, _ := newPair(t)
	daemon, file, key := client.NewClient(c.Path("a", "run")), c.Path("backup"), c.Path("key")
	c.AskUntilAccepted("a", "fence", "set", "b", "fence_absent", "plug=2", "password="+checkPassword)
	c.Ask("a", "cluster", "backup", file, "--key-file", key)
	c.Must(daemon.DeleteFenceDevice(t.Context(), "b"))
	if said := c.Ask("a", "cluster", "recover", "--from", file); !strings.Contains(said, "tandem fence set b") {
		t.Errorf("without the key:\n%s", said)
	}
	c.Ask("a", "cluster", "recover", "--from", file, "--key-file", key)
	if is := secretsOf(c.Lab, "a"); !strings.Contains(is, checkPassword) {
		t.Errorf("the cluster has %s", is)
	}
}

func secretsOf(l *lab.Lab, host string) string {
	keys := seal.Keys{}
	b := lab.Must(client.NewClient(l.Path(host, "run")).BackupWithSecrets(l.T.Context(), string(lab.Must(keys.Generate()))))
	return lab.Must(keys.Open(b.Secrets))
}
