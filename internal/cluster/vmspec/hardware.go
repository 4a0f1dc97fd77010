// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"errors"
	"fmt"
	"time"

	"tandem/client"
	"tandem/internal/image"
	"tandem/internal/machine/catalog"
	"tandem/internal/machine/core"
)

const busHelp = "; append ',bus=nvme' or ',bus=sata' for an x86-64 guest without virtio drivers"

// Values of the setting rtc, beside the names of time zones.
const (
	RTCUTC   = "utc"
	RTCLocal = "local"
)

// Zone returns the time zone of a VM's hardware clock.
func Zone(s client.PlainSettings) (*time.Location, error) {
	switch s.RTC {
	case "", RTCUTC:
		return time.UTC, nil
	case RTCLocal:
		return time.Local, nil
	}
	zone, err := time.LoadLocation(s.RTC)
	if err != nil {
		return nil, errors.New("this host knows no such time zone: give utc, local or a name from /usr/share/zoneinfo, such as Europe/Berlin")
	}
	return zone, nil
}

func checkRTC(s *client.Spec) error {
	_, err := Zone(s.PlainSettings)
	return err
}

func checkSerialNumber(s *client.Spec) error {
	if !catalog.ValidSerial(s.SerialNumber) {
		return fmt.Errorf("give at most %d printable ASCII characters", catalog.MaxSerial)
	}
	return nil
}

func checkSecondCDROM(s *client.Spec) error {
	if s.CDROM == "" {
		return errors.New("the VM has no first drive: give --cdrom too")
	}
	return nil
}

// NeedsHardware reports whether a VM has something that machine versions before catalog.HardwareVersion lack. pcOnly
// says that a RISC-V guest can't have it either.
func (s Spec) NeedsHardware() (needs, pcOnly bool) {
	hasLocalClock := s.RTC != "" && s.RTC != RTCUTC
	needsMoreSlots := s.Arch == string(image.AMD64) && s.Slots()-s.FreeSlots() > core.Slots
	hasPCSetting := s.IgnoreMSRs || s.SecondCDROM != "" || s.SerialNumber != ""
	pcOnly = hasPCSetting || hasLocalClock || needsMoreSlots
	for _, d := range s.Disks {
		pcOnly = pcOnly || d.Model() != catalog.Virtio
	}
	for _, c := range s.Cards {
		model, _ := catalog.ModelNamed(catalog.NetDevice, c.Model)
		pcOnly, needs = pcOnly || model != catalog.Virtio, needs || c.Down
	}
	return needs || pcOnly, pcOnly
}
