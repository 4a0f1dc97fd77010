// SPDX-License-Identifier: Apache-2.0

package ram

import (
	"errors"
	"testing"
)

// Memory that is kept is the content of the next RAM of its size, and its zeros take no room.
func TestKeep(t *testing.T) {
	const size = 4*hugePage + 64<<10
	old, _ := New(size)
	old.Bytes()[7], old.Bytes()[size-1] = 1, 2
	file, err := old.File()
	if err := errors.Join(err, old.Keep()); err != nil {
		t.Fatal(err)
	}
	other, _ := New(2 * size)
	defer other.Close()
	if has, err := other.Adopt(file); err != nil || has(0) || other.Bytes()[7] != 0 {
		t.Error("memory of another size is adopted, or", err)
	}
	next, _ := New(size)
	defer next.Close()
	has, err := next.Adopt(file)
	old.Close()
	if b := next.Bytes(); err != nil || b[7] != 1 || b[size-1] != 2 || !has(7) || !has(size-1) || has(hugePage) {
		t.Error("the memory is not as it was kept, or", err)
	}
}
