// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/base/moment"
	"tandem/internal/cluster/node/archives"
	"tandem/internal/host"
	"tandem/internal/services/archive"
)

const addressHelp = "ADDRESS is a directory, or s3://BUCKET/PREFIX. For a server that is not Amazon's, add ?endpoint=https://HOST or set\n" +
	"AWS_ENDPOINT_URL. The credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from ~/.aws/credentials."

// placeFlags say how an archive is opened.
type placeFlags struct {
	keyFile    string
	appendOnly bool
	line       lineFlags
}

// addAll is add for a command that makes the archive known to a cluster.
func (f *placeFlags) addAll(c *cobra.Command) {
	f.addReading(c)
	f.line.addUploads(c)
	c.Flags().BoolVar(&f.appendOnly, "append-only", false, "never delete from the archive, because the credentials can't; use tandem archive prune on another machine")
}

// addReading is add for a command that opens the archive itself.
func (f *placeFlags) addReading(c *cobra.Command) {
	f.add(c)
	f.line.add(c)
}

func (f *placeFlags) add(c *cobra.Command) {
	c.Flags().StringVar(&f.keyFile, "key-file", "", "file with the archive's key, or - for standard input")
}

// maxKeyFile is how much of a file is searched for a key.
const maxKeyFile = 64 << 10

// key reads the key. Without --key-file, it asks for one that is needed.
func (f *placeFlags) key(c *cobra.Command, needed bool) (string, error) {
	var text []byte
	var err error
	switch in := c.InOrStdin(); {
	case f.keyFile == "" && !needed:
		return "", nil
	case cmp.Or(f.keyFile, "-") != "-":
		text, err = readStart(f.keyFile, maxKeyFile)
	case isTerminal(in):
		fmt.Fprint(c.ErrOrStderr(), "the archive's key: ")
		text, err = bufio.NewReader(in).ReadBytes('\n')
	default:
		if text, err = io.ReadAll(io.LimitReader(in, maxKeyFile)); len(text) == 0 {
			return "", usageError{errors.New("the archive's key is needed: give it with --key-file, or on standard input")}
		}
	}
	if err != nil {
		return "", fmt.Errorf("--key-file %s: %w; name a file with the key", cmp.Or(f.keyFile, "-"), host.Why(err))
	}
	key, err := archive.ParseKey(text)
	return key.Text(), err
}

// request describes the archive at an address as it was typed.
func (f *placeFlags) request(c *cobra.Command, address string, needsKey bool) (q client.ArchiveRequest, err error) {
	if q.Address, err = fullAddress(address); err != nil {
		return q, err
	}
	if archive.IsS3(q.Address) {
		found, _ := credentials.NewChainCredentials([]credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}}).GetWithContext(nil)
		if found.SessionToken != "" {
			return q, errors.New("these credentials expire, and an archive needs lasting ones: create an access key for it")
		}
		q.AccessKey, q.SecretKey = strings.TrimSpace(found.AccessKeyID), strings.TrimSpace(found.SecretAccessKey)
	}
	if err := f.line.apply(c, &q); err != nil {
		return q, err
	}
	q.AppendOnly = f.appendOnly
	q.Key, err = f.key(c, needsKey)
	return q, err
}

// know returns the name of the cluster's archive at an address. It adds the archive if necessary, and gives it the flags' settings.
func (f *placeFlags) know(c *cobra.Command, a *asks, address string, asOf time.Time) (string, error) {
	known, err := a.client().Archives(c.Context())
	if err != nil {
		return "", err
	}
	full, _ := fullAddress(address) // request reports what is wrong with it
	i := slices.IndexFunc(known, func(x client.Archive) bool { return x.Name == address || x.Address == full && f.keyFile == "" })
	var q client.ArchiveRequest
	switch {
	case i < 0:
		q, err = f.request(c, address, true)
	case f.line == lineFlags{} && (!f.appendOnly || known[i].AppendOnly):
		return known[i].Name, nil
	default:
		q = client.ArchiveRequest{Address: known[i].Address, AppendOnly: f.appendOnly}
		err = f.line.apply(c, &q)
	}
	if q.AsOf = asOf; err != nil {
		return "", err
	}
	added, err := a.client().AddArchive(c.Context(), q)
	return added.Name, err
}

// open opens the archive at an address in this process.
func (f *placeFlags) open(c *cobra.Command, address string, asOf time.Time) (*archives.Direct, error) {
	q, err := f.request(c, address, true)
	if q.AsOf = asOf; err != nil {
		return nil, err
	}
	return archives.OpenDirect(c.Context(), q)
}

// fullAddress makes an address independent of this shell, and gives it one spelling.
func fullAddress(address string) (string, error) {
	address = strings.TrimPrefix(strings.TrimSpace(address), "file://")
	u, err := url.Parse(address)
	switch {
	case !archive.IsS3(address) && (address == "" || strings.Contains(address, "://")):
		return "", usageError{errors.New("the address of an archive is s3://BUCKET/PREFIX, or a directory")}
	case !archive.IsS3(address):
		return filepath.Abs(address)
	case err != nil:
		return "", usageError{errors.New("the address is not valid: write s3://BUCKET/PREFIX")}
	}
	query := u.Query()
	for key, value := range map[string]string{"endpoint": cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")), "region": os.Getenv("AWS_REGION")} {
		if !query.Has(key) && value != "" {
			query.Set(key, value)
		}
	}
	u.Path, u.RawQuery = strings.TrimRight(u.Path, "/"), strings.NewReplacer("%3A", ":", "%2F", "/").Replace(query.Encode())
	return u.String(), nil
}

// momentFlags name a moment of a VM's history.
type momentFlags struct{ flag, time, archive, branch, asOf string }

func (f *momentFlags) add(c *cobra.Command, flag, help string) {
	f.addTime(c, flag, help)
	f.addView(c)
	c.Flags().StringVar(&f.archive, "archive", "", "name of the archive; default: the VM's, or the only one")
}

// addView adds the flags that choose among what an archive has for one time.
func (f *momentFlags) addView(c *cobra.Command) {
	c.Flags().StringVar(&f.branch, "branch", "", "branch of the history, from tandem archive history; needed where several have the time")
	f.addAsOf(c)
}

func (f *momentFlags) addAsOf(c *cobra.Command) {
	c.Flags().StringVar(&f.asOf, "as-of", "", "read the bucket as it was at this time, before objects were forged, overwritten or deleted")
}

func (f *momentFlags) addTime(c *cobra.Command, flag, help string) {
	f.flag = flag
	c.Flags().StringVar(&f.time, flag, "", help)
	_ = c.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions([]string{"latest"}, cobra.ShellCompDirectiveNoFileComp)) // the flag exists
}

func (f *momentFlags) moment() (client.Moment, error) {
	t, err := moment.Parse(cmp.Or(f.time, "latest"), time.Now())
	if err != nil {
		return client.Moment{}, usageError{fmt.Errorf("--%s %w", f.flag, err)}
	}
	asOf, err := moment.Parse(cmp.Or(f.asOf, "latest"), time.Now())
	if err != nil {
		return client.Moment{}, usageError{fmt.Errorf("--as-of %w", err)}
	}
	return client.Moment{Archive: f.archive, Time: t, Branch: strings.ToLower(strings.TrimSpace(f.branch)), AsOf: asOf}, nil
}

// required is moment for a flag that must be given.
func (f *momentFlags) required() (client.Moment, error) {
	if f.time == "" {
		return client.Moment{}, usageError{fmt.Errorf("--%s is missing: %s", f.flag, moment.Examples)}
	}
	return f.moment()
}
