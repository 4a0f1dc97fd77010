// SPDX-License-Identifier: Apache-2.0

package relay

import (
	"testing"

	"tandem/internal/host/control"
)

// Each order travels under the name and with the arguments that released daemons and replicas read.
func TestPeerRequest(t *testing.T) {
	for want, o := range map[string]control.Order{
		"memory?bytes=7&slot=0":                control.SetMemory{Bytes: 7},
		"resize?bytes=7&slot=2":                control.ResizeDisk{Slot: 2, Bytes: 7},
		"attach?bytes=0&disk=a%26b&slot=2":     control.AttachDisk{Slot: 2, Disk: "a&b"},
		"detach?bytes=0&slot=2":                control.DetachDisk{Slot: 2},
		"check-drive?bytes=0&disk=d&slot=2":    control.CheckDrive{Slot: 2, Disk: "d"},
		"move?bytes=0&disk=d&slot=2":           control.MoveDisk{Slot: 2, To: "d"},
		"stay?bytes=0&slot=0":                  control.CancelMove{},
		"snapshot?bytes=7&number=7&slot=0":     control.TakeSnapshot{Number: 7},
		"insert?bytes=0&disk=d&drive=1&slot=1": control.InsertDisc{Drive: 1, Disc: "d"},
		"eject?bytes=0&drive=1&slot=1":         control.EjectDisc{Drive: 1},
		"link-up?bytes=0&card=3&slot=3":        control.SetLink{Card: 3},
		"link-down?bytes=0&card=3&slot=3":      control.SetLink{Card: 3, Down: true},
		"verify?bytes=7&prefer=t&slot=0":       control.VerifyDisks{Rate: 7, Prefer: "t"},
		"stop-verifying?bytes=0&slot=0":        control.StopVerifying{},
	} {
		if got := peerRequest(o); got != want {
			t.Errorf("%#v is sent as %s, want %s", o, got, want)
		}
	}
}
