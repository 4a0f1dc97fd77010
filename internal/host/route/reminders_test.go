// SPDX-License-Identifier: Apache-2.0

package route

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"tandem/internal/core/vswitch"
)

// The gateway reminds the LAN and its router only after the guest has answered, and knows whether that router has heard it.
func TestReminders(t *testing.T) {
	later := time.Now().Add(time.Hour)
	for guest, client := range pairs {
		for _, mac := range []vswitch.MAC{clientMAC, {}} {
			b, self := newBench(), vswitch.Station{MAC: serverMAC, IP: guest}
			routers := &b.address(guest).routers
			routers.onLink, routers.list = true, []vswitch.Station{{MAC: mac, IP: client}}
			b.askForReminders()
			if len(b.replies) != 1 || len(b.sent) != 0 {
				t.Fatalf("%v: the guest gets %x, and the LAN %x", guest, b.replies, b.sent)
			}
			sent, _ := b.says(vswitch.Station{MAC: guestMAC, IP: guest}.Answer(vswitch.Station{MAC: vswitch.MAC(b.replies[0][6:]), IP: client}, 0))
			question := self.Ask(vswitch.Station{MAC: mac, IP: client})
			if mac != clientMAC {
				question = self.AskAll(client)
			}
			if len(sent) != 2 || !bytes.Equal(sent[0], self.Announce()) || !bytes.Equal(sent[1], question) {
				t.Fatalf("%v: the LAN gets %x", guest, sent)
			}
			if b.gets(vswitch.Station{MAC: clientMAC, IP: client.Next()}.Answer(self, 0)); routers.silent(later) != client {
				t.Errorf("%v counts as reminded", client)
			}
			if b.gets(vswitch.Station{MAC: clientMAC, IP: client}.Answer(self, 0)) != nil || routers.silent(later).IsValid() {
				t.Errorf("the answer of %v reaches the guest, or does not count", client)
			}
		}
	}
}

// However many primaries a server has, only one has its turn at a time, and each gets turns.
func TestTurns(t *testing.T) {
	for _, primaries := range []int{1, 50} {
		var n Network
		for i := range primaries {
			n.Devices = append(n.Devices, Device{Name: fmt.Sprint(i), MAC: GatewayMAC, Carrier: true}, Device{Name: "backup", MAC: GatewayMAC})
		}
		turns := map[string]int{}
		for turn := range 3 * max(primaries, leastTurns) {
			speakers := 0
			for _, d := range n.Devices {
				if n.hasTurn(d.Name, time.Unix(1e9, 0).Add(time.Duration(turn)*turnTime), false) {
					speakers++
					turns[d.Name]++
				}
			}
			if speakers > 1 {
				t.Fatalf("%d of %d primaries speak at once", speakers, primaries)
			}
		}
		if len(turns) != primaries || turns["0"] != 3 {
			t.Errorf("%d primaries have the turns %v", primaries, turns)
		}
	}
}
