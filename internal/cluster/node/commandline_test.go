// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/image"
)

// No request gives a VM an --append that is too long for Linux together with the arguments of its image.
func TestAppendBesideLongImage(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	dir, long := d.image(""), strings.Repeat("x", 1100)
	manifest, err := os.ReadFile(image.ManifestPath(dir))
	d.must(err, os.WriteFile(image.ManifestPath(dir), bytes.Replace(manifest, []byte(`"riscv64", "append": "`), []byte(`"amd64", "append": "`+long), 1), 0o600))
	q := client.CreateRequest{Name: "web", Spec: client.Spec{Image: dir, CPUs: 1, Memory: 256 << 20}}
	d.must(d.Create(ctx, q))
	q.Name, q.Spec.Append = "shop", long
	d.refused(d.Create(ctx, q), "Linux takes")
	d.refused(d.Clone(ctx, "web", client.CloneRequest{Name: "shop", Append: &long}), "Linux takes")
	d.refused(d.ChangeVM(ctx, "web", client.VMChange{Settings: client.Changes{"append": json.RawMessage(`"` + long + `"`)}}), "Linux takes")
}
