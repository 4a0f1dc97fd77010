// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package archive

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"tandem/client"
	"tandem/test/lab"
)

// A thief with the cluster's credentials overwrites the whole archive. The status says so, and the manual's recovery brings the VM
// back over a flaky line. The daemons have a proxy in their environment that does not exist.
func TestArchiveTheft(t *testing.T) {
	needsS3(t)
	img := lab.Guest(t)
	t.Setenv("HTTPS_PROXY", "http://127.0.0.1:1")
	for name, serve := range map[string]func(*lab.Lab) *s3Link{"SeaweedFS": serveBucket, "MinIO": serveMinIO} {
		t.Run(name, func(t *testing.T) {
			c := lab.NewTwoServers(t, lab.LANNetwork)
			s3 := serve(c)
			admin := s3Client(s3.inside)
			if c.Must(admin.EnableVersioning(t.Context(), "backups")); name == "MinIO" {
				useManualsPolicy(c, t, s3)
			}
			key := c.AddArchive(bucketAddress, "--append-only")
			c.Create("db", img, "--disk", "replicated", "--archive", "offsite", "--timeout", "3s")
			c.Login("a", "db").Ask("echo mine >/note; sync; echo noted=$?", "noted=0")
			db := c.Durable()
			k := startCounter(func() error { _, err := db.Ask("INCR n"); return err })
			c.Archived("w", "db", time.Now())
			c.Ask("a", "archive", "add", "offsite", bucketAddress, "--interval", "2s", "--upload-rate", "20M")
			awaitCommits(c, k)
			c.Must(k.end())
			refuseUploads(c, s3)

			good := lab.TimeArgument(time.Now())
			time.Sleep(2 * time.Second) // some servers date an upload to the second
			thief := s3Client(s3.inside)
			for _, o := range slices.Collect(thief.ListObjectsIter(t.Context(), "backups", minio.ListObjectsOptions{Recursive: true})) {
				lab.Must(thief.PutObject(t.Context(), "backups", o.Key, strings.NewReader("pay"), 3, minio.PutObjectOptions{}))
				if strings.Contains(o.Key, "/bases/") { // as a pruner might that was deceived
					c.Must(admin.RemoveObject(t.Context(), "backups", o.Key, minio.RemoveObjectOptions{}))
				}
			}
			awaitRisk(c, client.RiskDamage)
			burnDown(c)

			s3.flaky.Store(true)
			for command, want := range map[string]string{"list": "db", "history db --archive": "every second", "fetch db /note --archive": "mine", "verify db --archive": "can be restored"} {
				laptop := c.InWorld(slices.Concat([]string{lab.Binary(t), "archive"}, strings.Fields(command), []string{bucketAddress, "--key-file", key, "--as-of", good})...)
				if out, err := laptop.CombinedOutput(); err != nil || !strings.Contains(string(out), want) || strings.Contains(string(out), "gap") {
					t.Errorf("archive %s without a cluster: %v: %s", command, err, out)
				}
			}
			c.Refused("a", "archive restore "+bucketAddress+" db --key-file "+key, "--as-of")
			c.Ask("a", "archive", "restore", bucketAddress, "db", "--key-file", key, "--as-of", good)
			c.Ask("a", "archive", "add", "fresh", strings.Replace(bucketAddress, "plant", "plant2", 1), "--append-only")
			c.Ask("a", "set", "db", "--archive", "fresh")
			c.Ask("a", "start", "db")
			c.Archived("w", "db", time.Now())
			holdsAsOf(c, "a", "db", "redis-cli get n", k, time.Now())
			if list := c.Ask("a", "archive", "list"); strings.Contains(list, "by the cluster") {
				t.Errorf("an archive is no longer append-only: %s", list)
			}
		})
	}
}

// useManualsPolicy gives tandem's commands a user of MinIO that has only the policy of the manual.
func useManualsPolicy(l *lab.Lab, t *testing.T, s3 *s3Link) {
	policy := regexp.MustCompile("(?s)```json(.*?)```").FindSubmatch(lab.Must(os.ReadFile("../../../docs/data/archive.md")))[1]
	l.Must(os.WriteFile(l.Path("policy.json"), bytes.ReplaceAll(policy, []byte(":::bucket"), []byte(":::backups")), 0o600))
	mc := func(args ...string) {
		l.Run(append(l.InWorld(filepath.Join(os.Getenv("TANDEM_MINIO"), "mc"), "--config-dir", l.Path("mc")).Args, args...)...)
	}
	mc("alias", "set", "lab", "http://"+bucketServer, os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY"))
	mc("admin", "policy", "create", "lab", "tandem", l.Path("policy.json"))
	mc("admin", "user", "add", "lab", "cluster", "another secret")
	mc("admin", "policy", "attach", "lab", "tandem", "--user", "cluster")
	t.Setenv("AWS_ACCESS_KEY_ID", "cluster")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "another secret")
	if user := s3Client(s3.inside); user.RemoveObject(t.Context(), "backups", "plant/config", minio.RemoveObjectOptions{}) == nil || user.SuspendVersioning(t.Context(), "backups") == nil {
		t.Error("the policy lets its user delete, or end the versioning")
	}
}

// refuseUploads checks what the cluster makes of a bucket that refuses first the backup's server, and then the primary's.
func refuseUploads(l *lab.Lab, s3 *s3Link) {
	primary := l.Protected("db").Primary.Node
	s3.barred.Store(l.Address(lab.OtherServer(primary)))
	awaitRisk(l, client.RiskUnreadyHost)
	s3.barred.Store(l.Address(primary))
	l.Until("trouble", time.Minute, func() bool { return l.VM("w", "db").Archive.Trouble != "" })
	l.Refused("a", "rewind db --to latest --yes", "--discard-present")
	s3.barred.Store("")
	l.Archived("w", "db", time.Now())
}

func awaitRisk(l *lab.Lab, kind client.RiskKind) {
	l.T.Helper()
	l.Until("the risk "+string(kind), 3*time.Minute, func() bool {
		return slices.ContainsFunc(l.VM("w", "db").Archive.Risks, func(r client.ArchiveRisk) bool { return r.Kind == kind })
	})
	l.T.Log(l.VM("w", "db").Archive.RiskText())
}
