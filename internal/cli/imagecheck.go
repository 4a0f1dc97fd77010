// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"tandem/internal/cli/assemble"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host"
	"tandem/internal/host/ram"
	"tandem/internal/host/trial"
	"tandem/internal/image"
	"tandem/internal/image/importer"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/screen"
	"tandem/internal/services/viewer"
)

// imageCheck is the flags of tandem image check.
type imageCheck struct {
	vm         vmFlags
	confine    confineFlag
	limit      time.Duration
	screenshot string
}

// checkedImage is what tandem image check prints.
type checkedImage struct {
	trial.Report
	Screenshot string `json:"screenshot,omitempty"` // the file, if one was written
}

func imageCheckCommand() *cobra.Command {
	var k imageCheck
	var out output
	c := &cobra.Command{
		Use:   "check IMAGE",
		Short: "Boot a throwaway copy of an image, and report whether it comes up",
		Long: "Boots the image with the hardware that it was imported with. The guest's writes are discarded, and its\n" +
			"network cards are connected to nothing. The command reports whether the guest reaches a login prompt,\n" +
			"mounts the file systems in its fstab, and brings up each network card that it has a configuration for.\n\n" +
			"If a check fails, the command prints the console's last lines, saves a screenshot of a guest that has a\n" +
			"screen, and exits with status 1.",
		Example: "  tandem image check db\n  tandem image check db --firmware uefi --screenshot db.png",
		Args:    args(1, 1, "the name or directory of an image"), ValidArgsFunction: oneImage,
		RunE: func(c *cobra.Command, a []string) error {
			if err := cmp.Or(out.check(), k.confine.check()); err != nil {
				return err
			}
			if k.limit <= 0 {
				return usageError{fmt.Errorf("--timeout %v: give a positive time, such as 10m", k.limit)}
			}
			r, err := k.run(c, a[0])
			if err != nil {
				return err
			}
			if err := out.print(c.OutOrStdout(), r, r.print); err != nil || r.OK {
				return err
			}
			return fmt.Errorf("%s did not come up completely: fix what failed, or look at the guest with tandem run", a[0])
		},
	}
	ofRun := pflag.NewFlagSet("run", pflag.ContinueOnError)
	k.vm.add(ofRun, vmspec.Run)
	f := c.Flags()
	for _, name := range []string{"cpus", "memory", "firmware"} {
		f.AddFlag(ofRun.Lookup(name))
	}
	f.DurationVar(&k.limit, "timeout", 10*time.Minute, "guest time to wait for a login prompt; it passes faster than real time while the guest is idle")
	f.StringVar(&k.screenshot, "screenshot", "", "PNG file for the last picture of the screen, even if all checks pass; default: IMAGE-check.png, if a check fails")
	k.confine.add(f)
	out.add(c)
	return c
}

// describe returns the machine that a new VM of the image would be. It writes nothing into the image.
func (k *imageCheck) describe(img *image.Image, flags *pflag.FlagSet) (assemble.VM, error) {
	if img.Manifest.Kind == image.KindOCI {
		return assemble.VM{}, errors.New("this image is made from a container, and has no login to wait for: try it with tandem run")
	}
	if err := k.vm.Adopt(img, flags); err != nil {
		return assemble.VM{}, err
	}
	built, err := k.vm.Build(img)
	if err != nil {
		return built, err
	}
	p := built.Described()
	if built.Loader != nil {
		if _, err := p.SwitchOn(); err != nil {
			fmt.Fprintf(os.Stderr, "tandem: %v\n", err)
		}
	}
	err = p.LoadVariables(nil, "")
	built.Config = p.Machine
	return built, err
}

func (k *imageCheck) run(c *cobra.Command, name string) (r checkedImage, err error) {
	e, err := k.vm.open()
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, e.close(c.ErrOrStderr())) }()
	img, err := assemble.OpenImage(name)
	if err != nil {
		return r, err
	}
	built, err := k.describe(img, c.Flags())
	if err != nil {
		return r, err
	}
	disks := map[event.DeviceID]*trial.Overlay{}
	for i, s := range built.Slots {
		if s.Disk == "" {
			continue
		}
		disk, err := trial.OpenOverlay(s.Disk)
		if err != nil {
			return r, err
		}
		defer func() { _ = disk.Close() }()
		disks[event.DeviceID(i)] = disk
	}
	memory, err := ram.New(built.Config.RAM)
	if err != nil {
		return r, err
	}
	defer func() { _ = memory.Close() }()
	m, err := machine.New(built.Config, memory.Bytes())
	if err != nil {
		return r, err
	}
	if k.screenshot != "" && !m.HasScreen() {
		return r, usageError{errors.New("--screenshot: this image boots without firmware, and so has no screen: leave out the flag, or give --firmware")}
	}
	file := cmp.Or(k.screenshot, filepath.Base(img.Dir)+"-check.png")
	needs := e.Needs()
	needs.Read = slices.Concat(needs.Read, []string{img.Disk}, img.MoreDisks)
	if m.HasScreen() {
		needs.Write = append(needs.Write, filepath.Dir(file))
	}
	if err := cmp.Or(e.use(m, memory), k.confine.enter(needs)); err != nil {
		return r, err
	}
	boot := trial.New(m, disks)
	boot.ExpectCards(func(macs []string) []bool { return importer.ConfiguredCards(img, macs) })
	fmt.Fprintf(c.ErrOrStderr(), "booting a throwaway copy of %s\n", name)
	if r.Report, err = boot.Run(c.Context(), k.limit); err != nil {
		return r, err
	}
	if m.HasScreen() && (!r.OK || k.screenshot != "") {
		if err := saveScreen(m, file); err != nil {
			fmt.Fprintf(c.ErrOrStderr(), "tandem: write %s: %v; name another file with --screenshot\n", file, host.Why(err))
		} else {
			r.Screenshot = file
		}
	}
	return r, nil
}

func saveScreen(m *machine.Machine, file string) error {
	var p screen.Picture
	var png bytes.Buffer
	m.Screen(&p)
	if err := viewer.WritePNG(&png, &p); err != nil {
		return err
	}
	return os.WriteFile(file, png.Bytes(), 0o600)
}

func (r checkedImage) print(w io.Writer) {
	fmt.Fprintln(w, "CHECK\tRESULT\tDETAIL")
	for _, f := range r.Findings {
		fmt.Fprintf(w, "%s\t%s\t%s\n", f.Check, f.Result, f.Detail)
	}
	if !r.OK && len(r.Console) > 0 {
		fmt.Fprintln(w, "\nThe serial console's last lines:")
		for _, line := range r.Console {
			fmt.Fprintln(w, "    "+line)
		}
	}
	if r.Screenshot != "" {
		fmt.Fprintf(w, "\nThe screen is in %s.\n", r.Screenshot)
	}
}
