// SPDX-License-Identifier: Apache-2.0

package etcd_test

import "testing"

// A restored etcd is followed at once, although its revision is still below that of the view.
func TestViewGoesBack(t *testing.T) {
	withWatch(t, func(w watched) {
		restore := w.server.Backup()
		w.add(w.writer, "u", "v", "w", "x", "y", "z")
		restore()
		if err := w.writer.Confirm(w.Context()); err != nil {
			w.Fatal(err)
		}
		w.shows(w.reader.Current, "")
	})
}
