// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"fmt"
	"slices"
	"strings"
)

// The reader imitates boot loaders, and only in part. Where it meets something that might make the real one choose
// differently, it goes on as best it can and notes that in Entry.Caveat.

// addCaveat notes why the result may be wrong. The first reason is kept.
func (d *disk) addCaveat(format string, args ...any) {
	if d.caveat == "" {
		d.caveat = fmt.Sprintf(format, args...)
	}
}

// harmless are the commands of GRUB that have no effect on what it starts when nobody is at the keyboard.
var harmless = strings.Fields(`insmod rmmod export echo clear sleep play boot serial terminal terminal_input terminal_output terminfo
	loadfont background_image background_color keymap keystatus hwmatch fwsetup increment tpm_record_pcrs
	password password_pbkdf2 hiddenentry badram`)

// routineVariables are those that distributions save at every boot, for the menu's timeout and for entries that
// count once. Scripts that save others usually count boots and switch between two systems.
var routineVariables = strings.Fields(`next_entry saved_entry prev_saved_entry prev_entry recordfail initrdfail initrdless_boot_fallback_triggered
	boot_success boot_indeterminate menu_show_once menu_show_once_timeout`)

// skip passes over a command that the reader does not have.
func (g *grub) skip(name string) {
	if !slices.Contains(harmless, name) {
		g.disk.addCaveat("GRUB's configuration uses the command %.40q, which tandem does not run", name)
	}
}

// unanswered is a command whose answer the reader does not know. It fails.
func unanswered(name string) func(*grub, []string) error {
	return func(g *grub, _ []string) error {
		g.skip(name)
		g.status = false
		return nil
	}
}

// saveEnv saves nothing, because the reader never writes to the disk.
func saveEnv(g *grub, args []string) error {
	for i, name := range args {
		isFile := i > 0 && (args[i-1] == "-f" || args[i-1] == "--file")
		if !isFile && !strings.HasPrefix(name, "-") && !slices.Contains(routineVariables, name) {
			g.disk.addCaveat("GRUB's configuration saves the variable %.40q on the disk, which tandem does not do", name)
		}
	}
	return nil
}
