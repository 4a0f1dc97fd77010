// SPDX-License-Identifier: Apache-2.0

package control

// Crash is what a copy knows about the crashes of its guest, and what it does about them.
type Crash struct {
	Count  uint64 `json:"count"`          // since the VM was started
	Down   string `json:"down,omitempty"` // why the guest is down now, such as "its kernel panicked"
	Resets bool   `json:"resets"`         // the policy is reset, and not report
}

// SetResetOnCrash chooses whether the copy resets a guest that has crashed, or only reports it. A backup
// takes this command too, and follows it once it is the primary.
func (c *Client) SetResetOnCrash(reset bool) error {
	if reset {
		return c.ask(&c.http, CmdOnCrashReset, nil, nil)
	}
	return c.ask(&c.http, CmdOnCrashReport, nil, nil)
}
