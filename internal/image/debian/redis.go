// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"os"
	"regexp"
	"strings"

	"tandem/internal/image"
	"tandem/internal/image/ext4"
)

// RedisConfigFile is where a guest's Redis has its settings.
const RedisConfigFile = "/etc/redis/redis.conf"

// redisSettings make Redis flush each write before it answers. They also let its periodic work, 2 million instructions, run
// once a second instead of ten times.
var redisSettings = []string{"appendonly yes", "appendfsync always", "hz 1"}

// redis adapts the configuration of a small guest's Redis or Valkey, and hides it from other users, as the package's script does.
func (r *Rootfs) redis(o *Options) {
	for _, name := range []string{"redis", "valkey"} {
		if !r.have[name+"-server"] {
			continue
		}
		file, at := "/etc/"+name+"/"+name+".conf", r.attr(0o640)
		r.File(file, at.Mode, withSettings(r.Text(file), redisSettings)+o.RedisConfig)
		at.UID, at.GID = groupID(r.Text("/etc/passwd"), name), groupID(r.Text("/etc/group"), name) // both files have the ID in the third field
		r.do(r.Fs.SetAttr(file, at))
	}
}

// withSettings puts each setting on the line that has its key, so that an edit of that line takes effect. It adds the others.
func withSettings(config string, settings []string) string {
	for _, s := range settings {
		if line := regexp.MustCompile(`(?m)^` + strings.Fields(s)[0] + ` .*`); line.MatchString(config) {
			config = line.ReplaceAllString(config, s)
		} else {
			config += s + "\n"
		}
	}
	return config
}

// RedisConfig reads RedisConfigFile from an image's disk.
func RedisConfig(i *image.Image) (string, error) {
	disk, err := os.Open(i.Disk)
	if err != nil {
		return "", err
	}
	defer disk.Close()
	fs, err := ext4.OpenReader(disk, i.Manifest.DiskSize)
	if err != nil {
		return "", err
	}
	text, err := fs.ReadFile(RedisConfigFile, 1<<20)
	return string(text), err
}
