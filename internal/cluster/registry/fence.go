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
	Timed  FenceTimes         `json:"timed,omitzero"` // read it through Times
}

// FenceTimes are what a test has measured. They count from the start of the agent.
type FenceTimes struct {
	Test     time.Time     `json:"test"`        // FenceDevice.Tested
	Cuts     time.Duration `json:"cuts_ns"`     // until the server has stopped answering
	Confirms time.Duration `json:"confirms_ns"` // until the device has said that it is off
}

// Times returns what the last test has measured. Release 0.9 measures nothing, and leaves the times of an earlier test in the record.
func (d FenceDevice) Times() FenceTimes {
	if d.Tested.IsZero() || !d.Timed.Test.Equal(d.Tested) {
		return FenceTimes{}
	}
	return d.Timed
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

	Pause   time.Duration `json:"pause_ns,omitempty"` // see tiebreak.Server.Outlook
	TooSlow bool          `json:"too_slow,omitempty"` // an order would come too late for the other server
}

// FenceOrder is the last thing that a server has done or learned through the other server's fence device.
type FenceOrder struct {
	Host    string    `json:"host"` // the other server
	At      time.Time `json:"at"`
	Given   bool      `json:"given,omitempty"`   // this server has ordered the device to switch it off
	Off     bool      `json:"off,omitempty"`     // it is confirmed to be off
	Trouble string    `json:"trouble,omitempty"` // why that is not confirmed
}

// Text says what a server has done.
func (o FenceOrder) Text(by string) string {
	switch {
	case !o.Off:
		return "tandem on " + by + " has tried to switch " + o.Host + " off, because it did not answer"
	case o.Given:
		return "tandem on " + by + " has switched " + o.Host + " off, because it did not answer"
	}
	return o.Host + " is off, as its fence device confirms, and tandem has given no order for that"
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
	case s.Alive[partner.Name].MissesPulses:
		return partner.Name + " could not tell whether " + host + " is only cut off, because no pulses arrive from it", false
	case found.TooSlow:
		return "an order would come too late for " + host + ": shorten the VMs' failover times", false
	}
	return "", false
}
