// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"os"
	"testing"

	"tandem/internal/base/sandbox"
	"tandem/internal/host/confine"
)

// All imports of these tests use the sandbox, as those of the program do.
func TestMain(m *testing.M) {
	sandbox.Init(confine.Child)
	os.Exit(m.Run())
}
