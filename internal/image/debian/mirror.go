// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"tandem/internal/base/textfile"
	"tandem/internal/image/deb"
)

// MirrorVar names the environment variable that gives a mirror.
const MirrorVar = "TANDEM_MIRROR"

// ErrNoMirror says that no mirror was given and how to give one.
var ErrNoMirror = errors.New("no Debian mirror is known: give one with --mirror URL or " + MirrorVar + "=URL, e.g. the URI of a Debian host's /etc/apt/sources.list")

// mirror chooses the archive to use: the one given, the environment's, or that
// of the host's apt configuration below root ("/etc/apt").
func mirror(given, env, root string) (string, error) {
	for _, m := range []struct{ from, uri string }{{"--mirror", given}, {MirrorVar, env}} {
		if m.uri == "" {
			continue
		}
		u := webURI(m.uri)
		if u == "" {
			return "", fmt.Errorf("%s %q is not an http or https URL", m.from, m.uri)
		}
		return u, nil
	}
	if u := aptSource(root, ""); u != "" {
		return u, nil
	}
	return "", ErrNoMirror
}

// aptSource returns the first archive in apt's configuration that has one of Debian's suites with a suffix, or "".
func aptSource(root, suffix string) string {
	for _, file := range sourceFiles(root) {
		text, err := textfile.Read(file, 1<<20)
		if err != nil {
			continue // unreadable for this user, or gone: others may serve
		}
		if u := firstSource(file, string(text), suffix); u != "" {
			return u
		}
	}
	return ""
}

// Reach asks the mirror that a build would use for a suite, and returns its URI.
func Reach(ctx context.Context, given, suite string) (string, error) {
	uri, err := mirror(given, os.Getenv(MirrorVar), "/etc/apt")
	if err != nil {
		return "", err
	}
	f := fetcher{client: http.DefaultClient, mirror: uri}
	if _, err := f.smallOnce(ctx, "dists/"+suite+"/InRelease", maxRelease); err != nil {
		if ctx.Err() != nil {
			err = fmt.Errorf("%w: %s", errNetwork, uri)
		}
		return "", err
	}
	return uri, nil
}

// sourceFiles lists what apt reads, in its order (sources.list(5)).
func sourceFiles(root string) []string {
	files := []string{filepath.Join(root, "sources.list")}
	parts, _ := filepath.Glob(filepath.Join(root, "sources.list.d", "*"))
	slices.Sort(parts)
	return append(files, parts...)
}

func firstSource(file, text, suffix string) string {
	switch filepath.Ext(file) {
	case ".sources":
		return firstDeb822(text, suffix)
	case ".list":
		return firstOneLine(text, suffix)
	}
	return ""
}

// firstOneLine reads "deb [options] URI suite component...".
func firstOneLine(text, suffix string) string {
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		rest, isDeb := strings.CutPrefix(strings.TrimSpace(line), "deb")
		if !isDeb || !strings.ContainsAny(rest[:min(1, len(rest))], " \t[") {
			continue // deb-src
		}
		if rest = strings.TrimSpace(rest); strings.HasPrefix(rest, "[") {
			_, rest, _ = strings.Cut(rest, "]")
		}
		f := strings.Fields(rest)
		if len(f) >= 3 && isDebian(f[1:2], f[2:], suffix) && archiveURI(f[0]) != "" {
			return archiveURI(f[0])
		}
	}
	return ""
}

// disabled are the words by which apt takes something for switched off.
var disabled = []string{"no", "false", "without", "off", "disable", "0"}

func firstDeb822(text, suffix string) string {
	var kept strings.Builder
	for line := range strings.Lines(text) {
		if !strings.HasPrefix(line, "#") { // may stand in the middle of a field
			kept.WriteString(line)
		}
	}
	for s := range deb.Stanzas(kept.String()) {
		if slices.Contains(disabled, strings.ToLower(s.Get("Enabled"))) || !slices.Contains(strings.Fields(s.Get("Types")), "deb") {
			continue
		}
		if !isDebian(strings.Fields(s.Get("Suites")), strings.Fields(s.Get("Components")), suffix) {
			continue
		}
		for _, u := range strings.Fields(s.Get("URIs")) {
			if u := archiveURI(u); u != "" {
				return u
			}
		}
	}
	return ""
}

// debianSuites are names of Debian's own suites. Others put their packages in
// archives of the same shape; their suites have other names.
var debianSuites = []string{
	"stable", "oldstable", "oldoldstable", "testing", "unstable", "sid",
	"buster", "bullseye", "bookworm", "trixie", "forky", "duke",
}

func isDebian(suites, components []string, suffix string) bool {
	return slices.Contains(components, "main") && slices.ContainsFunc(suites, func(s string) bool {
		s, ok := strings.CutSuffix(s, suffix)
		return ok && slices.Contains(debianSuites, s)
	})
}

// webURI returns a usable http or https URI without a slash at its end, or "".
func webURI(s string) string {
	u, err := url.Parse(s)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return ""
	}
	return strings.TrimRight(s, "/")
}

// archiveURI is webURI of a source, which may name a list of mirrors in a file: the first of
// them with the lowest priority (apt-transport-mirror(1)). Debian's cloud images have one.
func archiveURI(s string) string {
	list, ok := strings.CutPrefix(s, "mirror+file:")
	if !ok {
		return webURI(s)
	}
	text, err := textfile.Read(path.Clean(list), 1<<20)
	if err != nil {
		return ""
	}
	best, least := "", math.MaxInt
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		if len(f) == 0 || webURI(f[0]) == "" {
			continue
		}
		priority := math.MaxInt - 1
		for _, word := range f[1:] {
			if n, err := strconv.Atoi(strings.TrimPrefix(word, "priority:")); err == nil {
				priority = n
			}
		}
		if priority < least {
			best, least = webURI(f[0]), priority
		}
	}
	return best
}
