// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"

	"tandem/internal/host/agent"
	"tandem/internal/host/control"
)

// UseAgent lets commands and the status use the guest agent. With freeze, it freezes the file systems for a snapshot.
func (s *Server) UseAgent(a *agent.Client, freeze bool) {
	s.freezes.Store(freeze)
	s.agent.Store(a)
}

// awaitWithAgent is await, for which the guest agent prepares the guest, or which it makes unnecessary.
func (s *Server) awaitWithAgent(ctx context.Context, name control.Command, c *command) (err error) {
	switch a := s.agent.Load(); {
	case a != nil && name == control.CmdShutdown && a.Shutdown() == nil:
		return nil
	case a != nil && name == control.CmdSnapshot && s.freezes.Load():
		a.WhileFrozen(func() { err = s.await(ctx, c) })
		return err
	}
	return s.await(ctx, c)
}
