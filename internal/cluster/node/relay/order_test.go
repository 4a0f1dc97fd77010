// SPDX-License-Identifier: Apache-2.0

package relay

import (
	"testing"

	"tandem/internal/host/control"
)

// Each order travels under the name and with the arguments that released daemons and replicas read.
func TestPeerRequest(t *testing.T) {
	for want, o := range map[string]control.Order{
		"memory?bytes=7":            control.SetMemory{Bytes: 7},
		"resize?bytes=7&slot=2":     control.ResizeDisk{Slot: 2, Bytes: 7},
		"attach?disk=a%26b&slot=2":  control.AttachDisk{Slot: 2, Disk: "a&b"},
		"detach?slot=2":             control.DetachDisk{Slot: 2},
		"check-drive?disk=d&slot=2": control.CheckDrive{Slot: 2, Disk: "d"},
		"move?disk=d&slot=2":        control.MoveDisk{Slot: 2, To: "d"},
		"stay?":                     control.CancelMove{},
		"snapshot?number=7":         control.TakeSnapshot{Number: 7},
		"insert?disk=d&drive=1":     control.InsertDisc{Drive: 1, Disc: "d"},
		"eject?drive=1":             control.EjectDisc{Drive: 1},
		"link-up?card=3":            control.SetLink{Card: 3},
		"link-down?card=3":          control.SetLink{Card: 3, Down: true},
		"verify?bytes=7&prefer=t":   control.VerifyDisks{Rate: 7, Prefer: "t"},
		"stop-verifying?":           control.StopVerifying{},
	} {
		if got := peerRequest(o); got != want {
			t.Errorf("%#v is sent as %s, want %s", o, got, want)
		}
	}
}
