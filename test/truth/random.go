// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"math/rand/v2"
)

// Random mixes faults of machines, restarts and an operator's commands, at a site that has no blind spot. In the end all is
// repaired, and the operator follows the remedies.
func Random(seed uint64) Scenario {
	random := rand.New(rand.NewPCG(seed, 2))
	sometimes := func() bool { return random.IntN(3) == 0 }
	sc := Scenario{Site{Setup: usual, Witness: Inside, Tag: Untagged, Told: true, Firewall: sometimes(), Automatic: sometimes(), Fast: sometimes()}, [][]Action{{{Kind: Start}}}}
	for range 4 {
		var step []Action
		for range 1 + random.IntN(3) {
			step = append(step, randomActions(random)...)
		}
		sc.Steps = append(sc.Steps, step)
	}
	sc.Steps = append(sc.Steps, []Action{{Kind: Repair}, {Kind: Return}, {Kind: Advice}})
	return sc
}

func randomActions(random *rand.Rand) []Action {
	one := func(machine string, kinds ...Kind) []Action {
		return []Action{{kinds[random.IntN(len(kinds))], machine}}
	}
	server := random.IntN(2)
	this, other, machine := names[server], names[1-server], names[random.IntN(3)]
	switch random.IntN(16) {
	case 0, 1:
		return one(machine, machineFaults...)
	case 2, 3, 4, 5:
		return one(machine, machineEvents...)
	case 6, 7, 8:
		return one("", events...)
	case 9:
		return one("", DeadService, HungGuest, DeadNetwork, FullDisk)
	case 10, 11, 12:
		return one("", Start, Start, Stop, Move, LinkDown, LinkUp, Quicken, Slacken)
	case 13:
		return one(this, hostCommands...)
	case 14: // only one server is left, and it may have lost its power too
		losses := []Action{{Off, other}, {Off, witness}, {Off, this}}[:2+random.IntN(2)]
		random.Shuffle(len(losses), func(i, j int) { losses[i], losses[j] = losses[j], losses[i] })
		return append(losses, Action{On, this}, Action{Dead, this})
	}
	return []Action{{Kind: Repair}, {Kind: Return}}
}
