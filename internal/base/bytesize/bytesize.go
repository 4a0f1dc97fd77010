// SPDX-License-Identifier: Apache-2.0

// Package bytesize reads and writes numbers of bytes as flags give them.
package bytesize

import (
	"errors"
	"strconv"
	"strings"
)

// ErrSyntax is the error of Parse.
var ErrSyntax = errors.New("give a number of bytes, such as 512M or 1G")

// Parse reads a number of bytes with an optional K, M, G or T, which are powers of 1024.
func Parse(text string) (uint64, error) {
	shift := 0
	num := strings.TrimSuffix(strings.TrimSuffix(strings.ToUpper(text), "B"), "I")
	if n := len(num); n > 0 {
		if i := strings.IndexByte("KMGT", num[n-1]); i >= 0 {
			shift, num = 10*(i+1), num[:n-1]
		}
	}
	v, err := strconv.ParseUint(num, 10, 63-shift)
	if err != nil {
		return 0, ErrSyntax
	}
	return v << shift, nil
}

// Format writes a number of bytes exactly, in the largest unit of Parse that divides it.
func Format(n int64) string {
	unit := ""
	for _, u := range "KMGT" {
		if n == 0 || n%1024 != 0 {
			break
		}
		n, unit = n/1024, string(u)
	}
	return strconv.FormatInt(n, 10) + unit
}
