// SPDX-License-Identifier: Apache-2.0

package process

import (
	"fmt"
	"os"
	"time"

	"tandem/internal/core/replica"
	"tandem/internal/host/control/server"
	"tandem/internal/host/term"
	"tandem/internal/machine"
	"tandem/internal/services/viewer"
)

// remindAfter is when a user at a terminal is told again how to see the screen. By then firmware
// and boot loader have usually cleared the terminal, and with it the first message.
const remindAfter = 20 * time.Second

// offerScreen lets tandem screen reach the screen of a VM without a backup, until stop is called.
// It returns no Viewers if the machine has no screen.
func offerScreen(m *machine.Machine, console *term.Terminal, wake func()) (_ replica.Viewers, socket *server.Server, stop func()) {
	if !m.HasScreen() {
		return nil, nil, func() {}
	}
	hub := viewer.NewHub(wake)
	socket, err := server.ListenRun(hub.Join, wake)
	if err != nil {
		console.Tell(fmt.Sprintf("tandem: the VM runs, but its screen can't be shown: %v", err))
		return nil, nil, func() {}
	}
	hint := fmt.Sprintf("tandem: this is the VM's serial console. To see its screen, run this in another terminal: tandem screen run:%d", os.Getpid())
	console.Tell(hint)
	reminder := time.AfterFunc(remindAfter, func() {
		if console.Interactive() && !hub.Seen() {
			console.Tell(hint)
		}
	})
	return hub, socket, func() { reminder.Stop(); socket.Close() }
}
