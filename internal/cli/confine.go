// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"

	"github.com/spf13/pflag"

	"tandem/internal/host/confine"
)

// confineFlag says whether a process confines itself.
type confineFlag string

const (
	confineAuto = "auto"
	confineOn   = "on"
	confineOff  = "off"
)

func (c *confineFlag) add(f *pflag.FlagSet) {
	f.StringVar((*string)(c), "confine", confineAuto, "sandbox this process (see docs/SECURITY.md): auto (as far as the kernel allows), on (refuse to run otherwise) or off")
}

// check validates the flag, and that the kernel can do what is asked for, before
// anything is opened.
func (c confineFlag) check() error {
	switch c {
	case confineAuto, confineOff:
	case confineOn:
		if err := confine.Missing(); err != nil {
			return fmt.Errorf("--confine on: %w: or run with --confine auto", err)
		}
	default:
		return usageError{fmt.Errorf("--confine %s: choose auto, on or off", string(c))}
	}
	return nil
}

// enter confines the process, whose devices are open.
func (c confineFlag) enter(n confine.Needs) error {
	if c == confineOff {
		return nil
	}
	err := confine.Process(n)
	switch {
	case err == nil:
	case c == confineOn:
		return fmt.Errorf("--confine on: %w", err)
	default:
		diagnostics().Warn("this process is only partly sandboxed", "err", err)
	}
	return nil
}
