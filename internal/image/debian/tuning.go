// SPDX-License-Identifier: Apache-2.0

package debian

import _ "embed"

//go:embed files/server-tuning.txtar
var serverTuningFiles string

// idleGenerators run at each boot and each daemon-reload, and look for what a server lacks: a partition table on its first disk, and a TPM.
var idleGenerators = []string{"systemd-gpt-auto-generator", "systemd-tpm2-generator"}

// tune spares a server work. Its initrd is tuned by serverBootFiles.
func (r *Rootfs) tune() {
	r.Extract(serverTuningFiles)
	for _, name := range idleGenerators {
		r.link("/etc/systemd/system-generators/"+name, "/dev/null")
	}
}
