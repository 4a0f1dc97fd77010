// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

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
)

// A thief with the cluster's credentials overwrites the whole archive. The status says so, and the manual's recovery brings the VM
// back over a flaky line. The daemons have a proxy in their environment that does not exist.
func TestArchiveTheft(t *testing.T) {
	needsS3(t)
	img := guest(t)
	t.Setenv("HTTPS_PROXY", "http://127.0.0.1:1")
	for name, serve := range map[string]func(*lab) *line{"SeaweedFS": (*lab).serveBucket, "MinIO": (*lab).serveMinIO} {
		t.Run(name, func(t *testing.T) {
			c := newTwoServers(t, lanNetwork)
			s3 := serve(c)
			admin := s3Client(s3.inside)
			if c.must(admin.EnableVersioning(t.Context(), "backups")); name == "MinIO" {
				c.useManualsPolicy(t, s3)
			}
			key := c.addArchive(bucketAddress, "--append-only")
			c.create("db", img, "--disk", "replicated", "--archive", "offsite", "--timeout", "3s")
			c.login("a", "db").ask("echo mine >/note; sync; echo noted=$?", "noted=0")
			db := c.durable()
			k := startCounter(func() error { _, err := db.ask("INCR n"); return err })
			c.archived("w", "db", time.Now())
			c.ask("a", "archive", "add", "offsite", bucketAddress, "--interval", "2s", "--upload-rate", "20M")
			c.awaitCommits(k)
			c.must(k.end())
			c.refuseUploads(s3)

			good := typed(time.Now())
			time.Sleep(2 * time.Second) // some servers date an upload to the second
			thief := s3Client(s3.inside)
			for _, o := range slices.Collect(thief.ListObjectsIter(t.Context(), "backups", minio.ListObjectsOptions{Recursive: true})) {
				must(thief.PutObject(t.Context(), "backups", o.Key, strings.NewReader("pay"), 3, minio.PutObjectOptions{}))
				if strings.Contains(o.Key, "/bases/") { // as a pruner might that was deceived
					c.must(admin.RemoveObject(t.Context(), "backups", o.Key, minio.RemoveObjectOptions{}))
				}
			}
			c.awaitRisk(client.RiskDamage)
			c.burnDown()

			s3.flaky.Store(true)
			for command, want := range map[string]string{"list": "db", "history db --archive": "every second", "fetch db /note --archive": "mine", "verify db --archive": "can be restored"} {
				laptop := c.inWorld(slices.Concat([]string{binary(t), "archive"}, strings.Fields(command), []string{bucketAddress, "--key-file", key, "--as-of", good})...)
				if out, err := laptop.CombinedOutput(); err != nil || !strings.Contains(string(out), want) || strings.Contains(string(out), "gap") {
					t.Errorf("archive %s without a cluster: %v: %s", command, err, out)
				}
			}
			c.refused("a", "archive restore "+bucketAddress+" db --key-file "+key, "--as-of")
			c.ask("a", "archive", "restore", bucketAddress, "db", "--key-file", key, "--as-of", good)
			c.ask("a", "archive", "add", "fresh", strings.Replace(bucketAddress, "plant", "plant2", 1), "--append-only")
			c.ask("a", "set", "db", "--archive", "fresh")
			c.ask("a", "start", "db")
			c.archived("w", "db", time.Now())
			c.holdsAsOf("a", "db", "redis-cli get n", k, time.Now())
			if list := c.ask("a", "archive", "list"); strings.Contains(list, "by the cluster") {
				t.Errorf("an archive is no longer append-only: %s", list)
			}
		})
	}
}

// useManualsPolicy gives tandem's commands a user of MinIO that has only the policy of the manual.
func (l *lab) useManualsPolicy(t *testing.T, s3 *line) {
	policy := regexp.MustCompile("(?s)```json(.*?)```").FindSubmatch(must(os.ReadFile("../../docs/guide/archive.md")))[1]
	l.must(os.WriteFile(l.path("policy.json"), bytes.ReplaceAll(policy, []byte(":::bucket"), []byte(":::backups")), 0o600))
	mc := func(args ...string) {
		l.run(append(l.inWorld(filepath.Join(os.Getenv("TANDEM_MINIO"), "mc"), "--config-dir", l.path("mc")).Args, args...)...)
	}
	mc("alias", "set", "lab", "http://"+bucketServer, os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY"))
	mc("admin", "policy", "create", "lab", "tandem", l.path("policy.json"))
	mc("admin", "user", "add", "lab", "cluster", "another secret")
	mc("admin", "policy", "attach", "lab", "tandem", "--user", "cluster")
	t.Setenv("AWS_ACCESS_KEY_ID", "cluster")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "another secret")
	if user := s3Client(s3.inside); user.RemoveObject(t.Context(), "backups", "plant/config", minio.RemoveObjectOptions{}) == nil || user.SuspendVersioning(t.Context(), "backups") == nil {
		t.Error("the policy lets its user delete, or end the versioning")
	}
}

// refuseUploads checks what the cluster makes of a bucket that refuses first the backup's server, and then the primary's.
func (l *lab) refuseUploads(s3 *line) {
	primary := l.protected("db").Primary.Node
	s3.barred.Store(l.address(otherServer(primary)))
	l.awaitRisk(client.RiskUnreadyHost)
	s3.barred.Store(l.address(primary))
	l.until("trouble", time.Minute, func() bool { return l.vm("w", "db").Archive.Trouble != "" })
	l.refused("a", "rewind db --to latest --yes", "--discard-present")
	s3.barred.Store("")
	l.archived("w", "db", time.Now())
}

func (l *lab) awaitRisk(kind client.RiskKind) {
	l.t.Helper()
	l.until("the risk "+string(kind), 3*time.Minute, func() bool {
		return slices.ContainsFunc(l.vm("w", "db").Archive.Risks, func(r client.ArchiveRisk) bool { return r.Kind == kind })
	})
	l.t.Log(l.vm("w", "db").Archive.RiskText())
}
