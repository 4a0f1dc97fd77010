// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"tandem/internal/base/atomicfile"
	"tandem/internal/image"
	"tandem/internal/image/internal/fileio"
)

// A package's script may generate a key or a password, and put it anywhere: into a file of its own, into a database, or into debconf.
// No list can name all those places. So a tree enters the cache only if two runs of its scripts, each with its own entropy and its own
// clock, have left the same files. Otherwise the cache only gets the names of the files that differ, and each image has a run of its own.

// unsecret are files that differ between two runs only because they record the time. They do not keep a tree out of the cache.
var unsecret = []string{
	"/etc/ssl/certs/java/cacerts", "/usr/lib/jvm/*/lib/*/classes*.jsa", "/var/cache/man/index.db", "/var/cache/man/*/index.db",
	"/var/cache/fontconfig/*.cache-*",
}

// treeSums has a hash of the content and the attributes of each file in a tree.
type treeSums map[string][sha256.Size]byte

// differences returns the files that may hold a secret.
func (s treeSums) differences(other treeSums) []string {
	all := maps.Clone(s)
	maps.Copy(all, other)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool { return s[name] == other[name] || matches(unsecret, name) })
}

// cacheFile returns the path of a file in the cache that belongs to this tree.
func (b *Builder) cacheFile(suffix string) string {
	return filepath.Join(b.Archive.cache, "unpacked", b.setup+"."+treeKind+suffix)
}

// findTree takes the tree of the configured packages from the cache, or makes it. The caller must call forgetOwnTrees.
func (b *Builder) findTree(ctx context.Context) error {
	shared, verdict := b.cacheFile(".tar.zst"), b.cacheFile(".random")
	mayShare := b.below == nil || !b.below.isOwn // two runs on one tree with secrets would agree
	if _, err := os.Stat(shared); mayShare && !errors.Is(err, os.ErrNotExist) {
		return b.useTree(shared)
	}
	own, err := os.CreateTemp(filepath.Dir(shared), ".own-*.tar.zst")
	if err != nil {
		return err
	}
	defer own.Close()
	b.isOwn, b.tree.unpacked = true, own.Name()
	known, _ := os.ReadFile(verdict) // without it, the runs are compared again
	random := slices.Collect(strings.FieldsFuncSeq(string(known), func(r rune) bool { return r == 0 }))
	if !mayShare || len(random) > 0 {
		_, err = b.runScripts(ctx, b.startTime(0), own)
	} else if random, err = b.runTwice(ctx, own); err == nil && len(random) == 0 {
		return b.share(own, shared)
	} else if err == nil {
		err = fileio.WriteFile(verdict, []byte(strings.Join(random, "\x00")))
	}
	if err != nil {
		return err
	}
	if len(random) > 0 {
		b.Opt.Progress.Note(fmt.Sprintf("the packages' scripts run for each image, because they generate %s; all VMs from this image get the same", someOf(random)))
	}
	return b.useTree(own.Name())
}

func (b *Builder) useTree(file string) error {
	st, err := os.Stat(file)
	if err == nil {
		b.tree = source{unpacked: file, size: st.Size()}
	}
	return err
}

// share moves a tree without secrets into the cache.
func (b *Builder) share(tree *os.File, name string) error {
	if err := errors.Join(tree.Chmod(0o644), tree.Sync()); err != nil {
		return err
	}
	if err := os.Rename(tree.Name(), name); err != nil {
		return err
	}
	b.isOwn = false
	return errors.Join(atomicfile.SyncDir(filepath.Dir(name)), b.useTree(name))
}

// forgetOwnTrees removes the trees that only this image may have.
func (b *Builder) forgetOwnTrees() {
	for ; b != nil; b = b.below {
		if b.isOwn {
			os.Remove(b.tree.unpacked)
		}
	}
}

// runTwice writes the tree of one run, and returns the files in which a second run differs.
func (b *Builder) runTwice(ctx context.Context, tree io.Writer) ([]string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silent := *b
	silent.Opt = new(*b.Opt)
	silent.Opt.Progress = image.Quiet{}
	var wg sync.WaitGroup
	var second treeSums
	var failure error
	wg.Go(func() { second, failure = silent.runScripts(ctx, b.startTime(1), nil) })
	first, err := b.runScripts(ctx, b.startTime(0), tree)
	if err != nil {
		cancel()
	}
	wg.Wait()
	if err != nil {
		return nil, err
	}
	return first.differences(second), failure
}

// startTime sets the clock of the first or the second run. It is random, because a script may make a password from the time.
// All runs end on the same day, which /etc/shadow records.
func (b *Builder) startTime(run int) time.Time {
	const day, apart = 24 * time.Hour, 90 * time.Minute
	start := b.Archive.date()
	if midnight := start.Truncate(day).Add(day); midnight.Sub(start) < 4*apart {
		start = midnight
	}
	return start.Add(time.Duration(run)*apart + rand.N(apart/4))
}

// someOf names the first file of a list.
func someOf(files []string) string {
	if len(files) > 1 {
		return fmt.Sprintf("%q and other files, %d in all", files[0], len(files))
	}
	return strconv.Quote(files[0])
}

// removeUnprovenTrees deletes the trees that were cached without a comparison. They hold secrets of existing guests, and anybody may read them.
func removeUnprovenTrees(cache string) {
	entries, _ := os.ReadDir(filepath.Join(cache, "unpacked")) // no build uses them, so a failure does not matter to this one
	for _, e := range entries {
		if matches([]string{"*.tree[12].tar.zst"}, e.Name()) {
			os.Remove(filepath.Join(cache, "unpacked", e.Name()))
		}
	}
}
