// SPDX-License-Identifier: Apache-2.0

package bootload

import (
	"errors"
	"os"
	"reflect"
	"testing"

	"tandem/internal/base/sandbox"
	"tandem/internal/host/confine"
	"tandem/internal/machine/loader"
	"tandem/internal/machine/machinetest"
)

func TestMain(m *testing.M) {
	sandbox.Init(confine.Child)
	os.Exit(m.Run())
}

// The sandbox gives what the loader gives, and says when the kernel is at fault.
func TestLoad(t *testing.T) {
	const ram = 64 << 20
	kernel := machinetest.PCProgram(t, "guest.c")
	for _, initrd := range [][]byte{nil, []byte("an initrd")} {
		arch, want, noBoot := loader.Linux(ram, kernel, initrd)
		got, err := Load(t.Context(), Request{Kernel: kernel, Initrd: initrd, RAM: ram})
		if err := errors.Join(noBoot, err); err != nil || got.Arch != arch || !reflect.DeepEqual(got.Boot, want) {
			t.Errorf("with the initrd %q, the boot differs from the loader's: %v", initrd, err)
		}
	}
	if got, err := Load(t.Context(), Request{Kernel: []byte("no kernel"), RAM: ram}); err == nil || !got.KernelFailed {
		t.Errorf("a bad kernel gives %+v, %v", got, err)
	}
}
