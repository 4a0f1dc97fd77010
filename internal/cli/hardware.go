// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"slices"

	"github.com/spf13/pflag"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
	"tandem/internal/image"
	"tandem/internal/image/importer"
)

// hardwareFlags describe an imported machine.
type hardwareFlags struct {
	spec   client.Spec
	memory string
	macs   []string
}

func (h *hardwareFlags) add(f *pflag.FlagSet) {
	f.IntVar(&h.spec.CPUs, "cpus", 0, "number of the machine's vCPUs; default: as its description says")
	f.StringVar(&h.memory, "memory", "", "the machine's memory, in bytes or with K, M or G; default: as its description says")
	f.StringVar(&h.spec.UUID, "uuid", "", "the machine's UUID; default: as its description says")
	f.StringArrayVar(&h.macs, "mac", nil, "MAC address of each network card in order, or none to keep no address; may be repeated; "+
		"default: as the description or the disk's network configuration says")
}

// parse checks the flags like the settings of a VM.
func (h *hardwareFlags) parse(f *pflag.FlagSet) (out image.Hardware, err error) {
	if f.Changed("memory") {
		n, err := sizeOf("memory", h.memory)
		if err != nil {
			return out, err
		}
		h.spec.Memory = int64(n)
	}
	for _, t := range vmspec.Settings {
		if slices.Contains([]string{"cpus", "memory", "uuid"}, t.Flag) && f.Changed(t.Flag) {
			if err := t.Check(&h.spec); err != nil {
				return out, fmt.Errorf("--%s %s: %w", t.Flag, f.Lookup(t.Flag).Value, err)
			}
		}
	}
	out = image.Hardware{CPUs: h.spec.CPUs, Memory: h.spec.Memory, UUID: h.spec.UUID}
	if slices.Equal(h.macs, []string{"none"}) {
		out.MACs = []string{}
		return out, nil
	}
	for _, text := range h.macs {
		mac, err := nic.ParseMAC(text)
		if err != nil {
			return out, fmt.Errorf("--mac %s: %w", text, err)
		}
		if slices.Contains(out.MACs, mac.String()) {
			return out, fmt.Errorf("--mac %s is given twice: give each card its own address", text)
		}
		out.MACs = append(out.MACs, mac.String())
	}
	return out, nil
}

func checkImportModels(o importer.ImportOptions) error {
	if o.Bus != "" && !slices.Contains(image.Buses, o.Bus) {
		return fmt.Errorf("--bus %s: choose virtio, nvme or sata", o.Bus)
	}
	if o.Model != "" && !slices.Contains(image.CardModels, o.Model) {
		return fmt.Errorf("--model %s: choose virtio or e1000e", o.Model)
	}
	return nil
}
