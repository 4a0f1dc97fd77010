// SPDX-License-Identifier: Apache-2.0

package checksum

const (
	// DefaultVerifyRate is how many bytes a verification reads on each host in a second.
	DefaultVerifyRate = 64 << 20
	// LeastVerifyRate is the lowest rate that can be asked for.
	LeastVerifyRate = 64 << 10
)
