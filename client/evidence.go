// SPDX-License-Identifier: Apache-2.0

package client

// Test is a kind of evidence.
type Test string

// A copy rehearses the first three. Daemons do the others.
const (
	TestFrames  Test = "frames"  // full-sized frames through its tap, to another machine and back
	TestDisk    Test = "disk"    // a flushed write beside its replicated disks
	TestArbiter Test = "arbiter" // a write to etcd

	TestLink    Test = "link"    // full-sized packets between the hosts of two copies
	TestAddress Test = "address" // ARP, or IPv6 neighbour discovery
	TestPing    Test = "ping"
	TestPort    Test = "port"   // a TCP connection to --service-port
	TestCheck   Test = "check"  // a --check or a --check-command
	TestUnique  Test = "unique" // no other machine uses an address of the guest

	// A neighbour is a third party in the guest's VLAN, such as a router or a client.
	TestNeighbour  Test = "neighbour"  // it answers the host's ARP request
	TestFullSize   Test = "full-size"  // and one that is padded to the guest's MTU
	TestWitness    Test = "witness"    // probes that the witness sends to a routed guest, as the primary reports them
	TestRouter     Test = "router"     // the router on a routed guest's LAN answers its primary
	TestGuestMAC   Test = "guest-mac"  // and one that the primary sends from the guest's MAC address
	TestBroadcasts Test = "broadcasts" // its broadcasts arrive
)

// AsksGuest reports whether the guest itself answers the test.
func (t Test) AsksGuest() bool {
	return t == TestAddress || t == TestPing || t == TestPort || t == TestWitness
}

// IsRehearsal reports whether a copy does the test.
func (t Test) IsRehearsal() bool { return t == TestFrames || t == TestDisk || t == TestArbiter }

// Result is the outcome of a test.
type Result string

// The results.
const (
	Pending    Result = "pending" // it has only just begun
	Passed     Result = "passed"
	Failed     Result = "failed"
	Ignored    Result = "ignored"    // it has never been answered, which need not be a fault
	Impossible Result = "impossible" // of a check: the host can't be sure to reach this guest and no other machine
)
