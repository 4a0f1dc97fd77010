// SPDX-License-Identifier: Apache-2.0

package paths

const (
	// lossRounds are the five minutes over which a link's loss is measured.
	lossRounds = 12000
	// fewestAnswers in that time allow a verdict. A link with fewer is down, rather than lossy.
	fewestAnswers = 200
	// A link becomes lossy at one gap in lossyFrom answers, and clean again below one gap in cleanFrom answers.
	lossyFrom, cleanFrom = 50, 200
)

// Loss says whether a link loses packets.
type Loss int

// The verdicts.
const (
	Unmeasured Loss = iota
	Clean
	Lossy
)

// lossMeter counts the gaps between the answers to large probes. A late answer is no gap, and a run of lost probes is only one,
// so a peer that is busy or restarts does not make its link lossy.
type lossMeter struct {
	began, last   uint64 // the rounds of the first and the newest answer of this measurement
	answers, gaps int
	verdict       Loss
}

// answered notes the answer to the probe of a round. step is the number of rounds between two probes.
func (m *lossMeter) answered(round, step uint64) {
	switch {
	case round <= m.last:
		return
	case m.answers == 0:
		m.began = round
	case round-m.last > step:
		m.gaps++
	}
	m.last = round
	m.answers++
	if round-m.began < lossRounds {
		return
	}
	switch {
	case m.answers < fewestAnswers:
	case m.gaps*lossyFrom >= m.answers:
		m.verdict = Lossy
	case m.gaps*cleanFrom < m.answers:
		m.verdict = Clean
	}
	m.answers, m.gaps = 0, 0
}
