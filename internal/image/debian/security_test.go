// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"archive/tar"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tandem/internal/image"
	"tandem/internal/image/internal/imagetest"
)

// An image and its apt get the security updates that are newer, also offline, if the main archive vouches for their key. Without them it warns.
func TestSecurityUpdates(t *testing.T) {
	security := imagetest.NewArchive(t, nil)
	security.Suite = "trixie-security"
	key, _ := os.ReadFile(security.Keyring)
	a := imagetest.NewArchive(t, append(scripted(), imagetest.Package{Name: "debian-archive-keyring",
		Files: []tar.Header{imagetest.File("./usr/share/keyrings/debian-archive-trixie-security-automatic.pgp", string(key))}}))
	var said strings.Builder
	o := Options{Dir: filepath.Join(t.TempDir(), "image"), Packages: []string{"apt"}, Mirror: a.Mirror, Keyring: a.Keyring, CacheDir: a.Cache, Size: 64 << 20, Progress: image.NewProgress(&said)}
	if _, err := Build(t.Context(), o); err != nil || !strings.Contains(said.String(), "--security-mirror") {
		t.Fatalf("without the suite: %v\n%s", err, &said)
	}
	o.SecurityMirror = security.Mirror
	security.Publish([]imagetest.Package{{Name: "apt"}}, "2.0", imagetest.NewKey(t))
	if _, err := Build(t.Context(), o); err == nil || !strings.Contains(err.Error(), "signature") {
		t.Fatalf("with a stranger's key: %v", err)
	}
	for published, want := range map[string]string{"0.9": "1.0", "1.1": "1.1"} {
		security.Publish([]imagetest.Package{{Name: "apt"}}, published, security.Key)
		for _, o.Offline = range []bool{false, true} {
			i, err := Build(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			if p := i.Manifest.Packages[0]; p.Name != "apt" || p.Version != want {
				t.Errorf("with the update %s, the image has %v", published, p)
			}
			wantOnDisk(t, i, "cat /etc/apt/sources.list.d/debian.sources", "URIs: "+security.Mirror+"\nSuites: trixie-security\n")
		}
	}
}

// A security suite that nobody has named is absent only if every place says that it is not found.
func TestBrokenSecuritySuite(t *testing.T) {
	a, forged := imagetest.NewArchive(t, scripted()), imagetest.NewArchive(t, nil)
	forged.Suite = "trixie-security"
	forged.Publish([]imagetest.Package{{Name: "apt"}}, "2.0", forged.Key)
	const release = "/dists/trixie-security/InRelease"
	for want, answer := range map[string]http.HandlerFunc{
		"signature":      http.RedirectHandler(forged.Mirror+release, http.StatusFound).ServeHTTP,
		"signed message": func(http.ResponseWriter, *http.Request) {},
		"status 403":     func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) },
	} {
		for _, place := range []string{"/debian-security", "/debian"} {
			mux := http.NewServeMux()
			mux.Handle(place+release, answer)
			mux.HandleFunc("/debian/{file...}", func(w http.ResponseWriter, r *http.Request) {
				http.Redirect(w, r, a.Mirror+"/"+r.PathValue("file"), http.StatusFound)
			})
			server := httptest.NewServer(mux)
			_, err := Build(t.Context(), Options{Dir: t.TempDir(), Mirror: server.URL + "/debian", Keyring: a.Keyring, CacheDir: a.Cache, Size: 64 << 20})
			if server.Close(); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("in %s: got %v, want %q", place, err, want)
			}
		}
	}
}

// The security suite is looked for where the host's apt has it, unless another mirror was chosen.
func TestSecurityMirrors(t *testing.T) {
	apt := t.TempDir()
	if err := os.WriteFile(apt+"/sources.list", []byte("deb http://s/updates stable-security main\ndeb http://m/debian stable main\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for from, want := range map[string][]string{
		"http://m/debian": {"http://s/updates", "http://m/debian-security", "http://m/debian"},
		"http://o/debian": {"http://o/debian-security", "http://o/debian"},
		"http://o":        {"http://o"},
	} {
		if got := (&Options{from: from}).securityMirrors(apt); !slices.Equal(got, want) {
			t.Errorf("%s: %q", from, got)
		}
	}
}
