// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/base/bytesize"
	"tandem/internal/base/textfile"
	"tandem/internal/cluster/node/archives"
	"tandem/internal/host"
	"tandem/internal/host/ship"
	"tandem/internal/services/archive"
)

// lineFlags say how an archive is reached. A flag that is not given leaves the cluster's setting as it is.
type lineFlags struct {
	proxy, caFile, upload, download string
	interval                        time.Duration
}

func (f *lineFlags) add(c *cobra.Command) {
	c.Flags().StringVar(&f.proxy, "proxy", "", "proxy for S3, such as http://HOST:3128, or none; default: HTTPS_PROXY of the process that connects")
	c.Flags().StringVar(&f.caFile, "ca-file", "", "file with the certificate of the S3 server's private CA, or none; default: AWS_CA_BUNDLE")
	c.Flags().StringVar(&f.download, "download-rate", "", "bytes a second that each restore or verification reads at most, with K, M or G; 0 for no limit")
}

// addUploads adds the flags for a cluster that writes to the archive.
func (f *lineFlags) addUploads(c *cobra.Command) {
	c.Flags().StringVar(&f.upload, "upload-rate", "", "bytes a second that each server uploads at most, with K, M or G; 0 for no limit")
	c.Flags().DurationVar(&f.interval, "interval", 0, "time between two uploads of a busy VM's log, from 1s to 1m; a longer one costs less and loses more; at first 1s")
}

// apply puts the flags into a request that has its address.
func (f *lineFlags) apply(c *cobra.Command, q *client.ArchiveRequest) (err error) {
	if proxy := strings.TrimSpace(f.proxy); c.Flags().Changed("proxy") {
		if q.Proxy = &proxy; proxy != "" && proxy != archive.NoProxy && !strings.Contains(proxy, "://") {
			proxy = "http://" + proxy
		}
	}
	if c.Flags().Changed("interval") {
		if f.interval < ship.MinInterval || f.interval > ship.MaxInterval || f.interval%time.Second != 0 {
			return usageError{fmt.Errorf("--interval %v: choose whole seconds from 1s to 1m", f.interval)}
		}
		q.Interval = new(int64(f.interval.Seconds()))
	}
	if q.UploadRate, err = lineRate("upload-rate", f.upload); err != nil {
		return err
	}
	if q.DownloadRate, err = lineRate("download-rate", f.download); err != nil {
		return err
	}
	switch bundle := os.Getenv("AWS_CA_BUNDLE"); {
	case f.caFile == "none":
		q.CA = new("")
	case f.caFile != "":
		q.CA, err = readCA("--ca-file", f.caFile)
	case bundle != "" && archive.IsS3(q.Address):
		q.CA, err = readCA("AWS_CA_BUNDLE", bundle)
	}
	return err
}

func lineRate(flag, text string) (*uint64, error) {
	if text == "" {
		return nil, nil
	}
	n, err := bytesize.Parse(strings.TrimSuffix(text, "/s"))
	if err != nil && text != "0" {
		return nil, usageError{fmt.Errorf("--%s %s: give bytes a second, such as 2M, or 0 for no limit", flag, text)}
	}
	return &n, nil
}

// maxBundle is how much of a file is searched for certificates.
const maxBundle = 4 << 20

// readCA returns the certificates of a file in PEM. Of a large bundle, it leaves out those that this host trusts anyway.
func readCA(origin, path string) (*string, error) {
	file, err := readStart(path, maxBundle)
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w; name a file with the CA's certificate", origin, path, host.Why(err))
	}
	list := certificatesIn(file)
	if len(list) == 0 {
		return nil, fmt.Errorf("%s %s has no certificate: give one in PEM or DER", origin, path)
	}
	var text []byte
	for _, c := range list {
		if len(file) <= archives.MaxCA || !isPublicCA(c) {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
		}
	}
	return new(string(text)), nil
}

func isPublicCA(c *x509.Certificate) bool {
	_, err := c.Verify(x509.VerifyOptions{CurrentTime: c.NotBefore})
	return err == nil
}

var pemCertificate = regexp.MustCompile(`BEGIN CERTIFICATE-+([^-]*)`)

// certificatesIn reads DER, and PEM however an editor or a mail has indented and wrapped it. It ignores private keys.
func certificatesIn(file []byte) []*x509.Certificate {
	list, _ := x509.ParseCertificates(file)
	for _, found := range pemCertificate.FindAllSubmatch(textfile.Text(file), -1) {
		der, _ := base64.StdEncoding.AppendDecode(nil, bytes.Join(bytes.Fields(found[1]), nil))
		if c, err := x509.ParseCertificate(der); err == nil {
			list = append(list, c)
		}
	}
	return list
}

func readStart(path string, limit int64) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, limit))
}

// lineOf describes the settings of an archive that are not the default.
func lineOf(a client.Archive) string {
	var parts []string
	if a.Interval != nil {
		parts = append(parts, fmt.Sprintf("every %ds", *a.Interval))
	}
	if a.UploadRate != nil {
		parts = append(parts, bytesize.Format(int64(*a.UploadRate))+"/s up")
	}
	if a.DownloadRate != nil {
		parts = append(parts, bytesize.Format(int64(*a.DownloadRate))+"/s down")
	}
	if a.Proxy != nil {
		parts = append(parts, "proxy "+*a.Proxy)
	}
	if a.PrivateCA {
		parts = append(parts, "private CA")
	}
	return cmp.Or(strings.Join(parts, ", "), "-")
}
