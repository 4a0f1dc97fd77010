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
	if said := l.Ask("b", "cluster", "recover", "--from", file, "--key-file", key); strings.Count(said, "restored") != 3 {
		t.Errorf("with the key:\n%s", said)
	}
	secretsOf := func(host string) string {
		keys := seal.Keys{}
		b := lab.Must(client.NewClient(l.Path(host, "run")).BackupWithSecrets(t.Context(), string(lab.Must(keys.Generate()))))
		return lab.Must(keys.Open(b.Secrets))
	}
	if was, is := secretsOf("a"), secretsOf("b"); was != is || !strings.Contains(is, checkPassword) {
		t.Errorf("the first cluster has %s, and the second %s", was, is)
	}
}
