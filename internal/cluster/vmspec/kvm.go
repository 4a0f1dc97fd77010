// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/host/volume"
	"tandem/internal/machine/catalog"
	"tandem/internal/machine/x86/cpumodel"
)

// checkKVM refuses the settings that a VM on KVM can't have.
func checkKVM(s client.Spec) error {
	switch {
	case s.Engine != EngineKVM:
	case s.CPUs > catalog.MaxNativeCPUs:
		return fmt.Errorf("--cpus %d: a VM on KVM has at most %d vCPUs", s.CPUs, catalog.MaxNativeCPUs)
	case s.AVX512:
		return errors.New("--avx512 is for the emulated engines: leave it out, because a VM on KVM has AVX-512 if all its hosts have it")
	case slices.ContainsFunc(s.Disks, func(d client.Disk) bool { return volume.Parse(d).Options().BackupReads }):
		return errors.New("reads=backup needs a backup that executes the guest, and one on KVM does not: leave out the option, or use --engine jit")
	}
	return nil
}

func checkCPUModel(s *client.Spec) error {
	_, err := cpumodel.Parse(s.CPUModel)
	return err
}

func checkMaxDelay(s *client.Spec) error { return CheckMaxDelay(s.MaxDelay) }

// CheckMaxDelay checks a value of --max-delay.
func CheckMaxDelay(text string) error {
	if d, err := time.ParseDuration(text); err != nil || d < 0 || d > time.Second {
		return errors.New("choose 0s to 1s, such as 5ms")
	}
	return nil
}
