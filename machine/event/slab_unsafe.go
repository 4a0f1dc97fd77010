// SPDX-License-Identifier: Apache-2.0

package event

import "unsafe"

// slabSize is how many values a Slab allocates at a time. One that is kept holds on to all of them.
const slabSize = 64

// Slab converts values of the struct type T to the interface type I, as Go does, but with one allocation for many
// values. T must implement I. It must not consist of a single pointer, which Go would store in the interface itself.
//
// This is sound because an interface is two words, a type and the address of a value that nobody changes. Each
// element is handed out once, and the garbage collector keeps the whole slice while any element is referred to.
type Slab[I, T any] struct {
	free  []T
	typed I // holds a T
}

// Box returns v as an I.
func (s *Slab[I, T]) Box(v T) I {
	if s.free == nil {
		s.typed = any(*new(T)).(I)
	}
	if len(s.free) == 0 {
		s.free = make([]T, slabSize)
	}
	s.free[0] = v
	boxed := s.typed
	(*[2]unsafe.Pointer)(unsafe.Pointer(&boxed))[1] = unsafe.Pointer(&s.free[0])
	s.free = s.free[1:]
	return boxed
}
