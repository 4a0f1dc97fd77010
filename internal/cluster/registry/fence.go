// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"encoding/json"
	"time"

	"tandem/client"
)

// FenceDevice is the record of the device that switches a server's power.
type FenceDevice struct {
	ID string `json:"id"` // changes with the device's options

	Public client.FenceDevice `json:"public"`
	Sealed string             `json:"sealed"` // the whole client.FenceDevice, as JSON
	Tested time.Time          `json:"tested,omitzero"`
}

// MapSecrets implements SecretHolder.
func (d FenceDevice) MapSecrets(f func(string) string) SecretHolder {
	d.Sealed = f(d.Sealed)
	return d
}

// Open returns the device with its secrets.
func (d FenceDevice) Open(unseal func(string) (string, error)) (whole client.FenceDevice, _ error) {
	text, err := unseal(d.Sealed)
	if err == nil {
		err = json.Unmarshal([]byte(text), &whole)
	}
	return whole, err
}

// FenceRehearsal is what a server has found when it last asked the other server's fence device.
type FenceRehearsal struct {
	ID      string `json:"id"` // of the FenceDevice
	Trouble string `json:"trouble,omitempty"`
}

// FenceTrouble says why a server's device would not switch it off now. pending says that this is no fault of the device.
func (s *Snapshot) FenceTrouble(host string) (trouble string, pending bool) {
	d, exists := s.FenceDevices[host]
	partner, _ := s.Partner(host)
	switch found := s.Alive[partner.Name].Fence; {
	case !exists:
		return "it has no fence device", true
	case !s.BreaksTies():
		return "only two servers with a tie-breaker use fence devices", true
	case found.ID == d.ID && found.Trouble != "":
		return found.Trouble, false
	case d.Tested.IsZero():
		return "it has never switched that server off: run tandem fence test " + host + " on " + partner.Name, false
	case found.ID != d.ID:
		return partner.Name + " has not asked it yet", true
	}
	return "", false
}
