// SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"net/http"
)

// RoutedCard is the routed card of a copy. Any goroutine may call its methods.
type RoutedCard interface {
	Route() string
	Reroute(settings string) error
}

// OnRoute makes a card's settings part of the status, and lets an order change them.
func (s *Server) OnRoute(card RoutedCard) { s.card.Store(&card) }

func (s *Server) postRoute(w http.ResponseWriter, req *http.Request) {
	err := errors.New("this copy has no routed card")
	if card := s.card.Load(); card != nil {
		err = (*card).Reroute(req.FormValue("settings"))
	}
	if err != nil {
		answer(w, http.StatusConflict, err)
		return
	}
	w.WriteHeader(http.StatusAccepted)
}
