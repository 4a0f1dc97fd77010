// SPDX-License-Identifier: Apache-2.0

package controller

import "sync"

// Signal tells its listeners that something has changed. Its zero value is ready for use.
type Signal struct {
	listeners sync.Map // of chan struct{}
}

// Raise never blocks. A listener that is busy is woken once afterwards, however often this was called.
func (s *Signal) Raise() {
	for listener := range s.listeners.Range {
		select {
		case listener.(chan struct{}) <- struct{}{}:
		default:
		}
	}
}

// Listen returns a channel that has a value after one of some signals was raised, until stop is called.
func Listen(signals ...*Signal) (_ <-chan struct{}, stop func()) {
	woken := make(chan struct{}, 1)
	for _, s := range signals {
		s.listeners.Store(woken, nil)
	}
	return woken, func() {
		for _, s := range signals {
			s.listeners.Delete(woken)
		}
	}
}
