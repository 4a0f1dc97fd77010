// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ProtonMail/go-crypto/openpgp"

	"tandem/internal/image"
	"tandem/internal/image/internal/fileio"
)

// NoSecurity is the SecurityMirror of an image that is to have no security updates.
const NoSecurity = "none"

const securitySuffix = "-security"

// AddSecurity adds the packages of the security suite to an archive. If nobody has named its mirror and none is found, it only warns.
func (o *Options) AddSecurity(ctx context.Context, a *archive) error {
	if o.SecurityMirror == NoSecurity {
		return nil
	}
	if o.SecurityMirror != "" && webURI(o.SecurityMirror) == "" {
		return fmt.Errorf("--security-mirror %q is not an http or https URL, or %s", o.SecurityMirror, NoSecurity)
	}
	err := a.openSecurity(ctx, o.Suite+securitySuffix, o.securityMirrors("/etc/apt"))
	if err == nil {
		o.securityFrom = a.security.mirror
		return a.Index.Update(a.security.Index)
	}
	optional := o.SecurityMirror == "" && a.isAbsent(err)
	if status := (*statusError)(nil); errors.As(err, &status) {
		err = fmt.Errorf("%s has the status %d", withoutLogin(status.url), status.code)
	}
	if !optional {
		return fmt.Errorf("no security updates (%w): name another archive with --security-mirror, or give it %s to build without them", err, NoSecurity)
	}
	o.Progress.Note(fmt.Sprintf("warning: neither the image nor its apt gets security updates (%v): name their archive with --security-mirror", err))
	return nil
}

// isAbsent reports whether an error says that a suite was not found. Any other failure may be an attempt to withhold updates.
func (a *archive) isAbsent(err error) bool {
	if status, ok := errors.AsType[*statusError](err); ok {
		return status.code == http.StatusNotFound || status.code == http.StatusGone
	}
	return errors.Is(err, errUnlisted) || a.offline && (errors.Is(err, errNetwork) || errors.Is(err, errUncached))
}

// securityMirrors lists where the security suite may be. Mirrors keep it beside the main archive, or in it.
func (o *Options) securityMirrors(aptRoot string) (uris []string) {
	if o.SecurityMirror != "" {
		return []string{webURI(o.SecurityMirror)}
	}
	if uri := aptSource(aptRoot, securitySuffix); uri != "" && o.from == aptSource(aptRoot, "") {
		uris = append(uris, uri)
	}
	if u, err := url.Parse(o.from); err == nil && u.Path != "" { // without a path, the suffix would name another host
		uris = append(uris, o.from+securitySuffix)
	}
	return slices.Compact(append(uris, o.from))
}

// openSecurity opens the suite on the first mirror that has it. A mirror that lacks it does not hide the failure of another.
func (a *archive) openSecurity(ctx context.Context, suite string, uris []string) (first error) {
	keys, err := a.securityKeys(ctx)
	if err != nil {
		return err
	}
	for _, uri := range uris {
		s := &archive{fetcher: a.fetcher, cache: a.cache, keys: slices.Concat(a.keys, keys), progress: a.progress}
		s.mirror = uri
		if err = openArchive(ctx, s, suite, []image.Arch{a.arch}); err == nil {
			a.security = s
			return nil
		}
		if first == nil || a.isAbsent(first) && !a.isAbsent(err) {
			first = err
		}
	}
	return first
}

// securityKeys returns the keys of the security suite, which the main archive vouches for by a package.
// They are kept where Prune leaves them, so that an offline build gives the same image.
func (a *archive) securityKeys(ctx context.Context) (openpgp.EntityList, error) {
	p := a.Index.Package("debian-archive-keyring")
	if p == nil {
		return nil, nil
	}
	kept := filepath.Join(a.cache, "release", "security-keys")
	if _, err := os.Stat(kept); err == nil && a.offline {
		return readKeys(kept)
	}
	quiet, files := *a, map[string][]byte{}
	quiet.progress = image.Quiet{}
	isKey := func(name string) bool {
		return strings.HasPrefix(name, "usr/share/keyrings/") && strings.Contains(name, "-security-automatic.")
	}
	if err := quiet.readFiles(ctx, p, isKey, files); err != nil || len(files) == 0 {
		return nil, err
	}
	var all bytes.Buffer
	for _, key := range files {
		all.Write(key)
	}
	if err := fileio.WriteFile(kept, all.Bytes()); err != nil {
		return nil, err
	}
	return readKeys(kept)
}

// withoutLogin removes the user and the password from a URI, because they are this host's.
func withoutLogin(uri string) string {
	u, err := url.Parse(uri)
	if err != nil {
		return ""
	}
	u.User = nil
	return u.String()
}
