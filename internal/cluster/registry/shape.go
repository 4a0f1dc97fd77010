// SPDX-License-Identifier: Apache-2.0

package registry

// Shape is how a cluster gets a decision when its servers have lost each other.
type Shape string

// The shapes.
const (
	Single     Shape = "single"    // one server, which needs none
	Pair       Shape = "pair"      // two servers, with the tie-breaker and an operator
	FencedPair Shape = "fenced"    // two servers, with the tie-breaker and fence devices
	Witnessed  Shape = "witnessed" // two servers and a witness, which are a pair while the witness is away
	Several    Shape = "several"   // three or more servers, with a majority
)

// Shapes lists all shapes. The simulations take their clusters from it (test/matrix).
var Shapes = []Shape{Single, Pair, FencedPair, Witnessed, Several}

// Shape returns the shape of the cluster.
func (s *Snapshot) Shape() Shape {
	switch servers := len(s.Servers()); {
	case servers < 2:
		return Single
	case servers > 2:
		return Several
	case len(s.Nodes) > 2:
		return Witnessed
	case len(s.FenceDevices) > 0:
		return FencedPair
	}
	return Pair
}

// Servers returns the smallest number of servers that a cluster of this shape has.
func (s Shape) Servers() int {
	switch s {
	case Single:
		return 1
	case Several:
		return 3
	}
	return 2
}
