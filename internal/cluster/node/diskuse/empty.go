// SPDX-License-Identifier: Apache-2.0

package diskuse

import (
	"context"
	"fmt"
	"io"
	"slices"

	"tandem/internal/core/history"
	"tandem/internal/host/snapshot"
)

// WhyNotEmpty completes a sentence that begins with a disk in a store. It returns "" only if the disk is known to hold nothing but zeros.
func WhyNotEmpty(ctx context.Context, disk string) string {
	ctx, cancel := context.WithTimeout(ctx, 3*storeTime)
	defer cancel()
	switch empty, err := isEmpty(ctx, disk); {
	case err != nil:
		return fmt.Sprintf("can't be checked (%v) and may have data", err)
	case !empty:
		return "has data"
	}
	return ""
}

func isEmpty(ctx context.Context, disk string) (bool, error) {
	d, err := snapshot.Look(ctx, disk)
	if err != nil {
		return false, err
	}
	defer d.Close()
	extents, err := snapshot.BlocksOf(d, 0)
	if err != nil {
		return false, err
	}
	for _, e := range extents {
		start, end := e.First*history.BlockSize, min(e.End*history.BlockSize, d.Size())
		if zeros, err := allZeros(snapshot.Bytes{Source: d}, int64(start), int64(end)); !zeros {
			return false, err
		}
	}
	return true, nil
}

// allZeros reports whether a range of bytes can be read and has only zeros.
func allZeros(disk io.ReaderAt, start, end int64) (bool, error) {
	buffer := make([]byte, 1<<20)
	for at := start; at < end; at += int64(len(buffer)) {
		b := buffer[:min(int64(len(buffer)), end-at)]
		if n, err := disk.ReadAt(b, at); n < len(b) {
			return false, err
		}
		if slices.Max(b) != 0 {
			return false, nil
		}
	}
	return true, nil
}
