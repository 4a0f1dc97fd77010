// SPDX-License-Identifier: Apache-2.0

/* The frames of a handover (relay.go, inflow.go): a model for spin. make trial T=model checks that each frame reaches the
   guest once and that its output leaves once, and that this fails without any one rule (-DNO_...).

   A client sends three different frames at any time, each as a unicast or a broadcast. The guest has sent one frame before the
   handover, and sends a broadcast after it. The successor may lose the claim. Time appears as two assumptions: the LAN learns the
   new port within relayQuiet of the announcement, and all is over within relayLongest. */

#define FRAMES 3
#define OWN    FRAMES	// the guest's broadcast

chan old_tap = [FRAMES + 1] of { byte };
chan new_tap = [FRAMES] of { byte };
chan line = [FRAMES + 1] of { byte };

bool leaving, won, lost, ended;		// the handover, the successor's claim, and the old process
bool opened, announced, learned;	// the new tap
bool released;				// the log says that the earlier output has left
byte left = 1;				// how often it has
byte got[FRAMES + 1];
short lead[FRAMES + 1];

inline put(there, tap, f) {
	if
	:: there -> tap!f
	:: else
	fi
}

active proctype Client() {
	byte f;
	do
	:: atomic { f < FRAMES -> put(!ended, old_tap, f); put(opened, new_tap, f); f++ }
	:: atomic { f < FRAMES -> put(!ended && !learned, old_tap, f); put(learned, new_tap, f); f++ }
	od
}

active proctype LAN() { announced -> learned = true }

#if defined(NO_ANNOUNCED)
#define QUIET (!announced || learned)	// the time runs from the claim
#elif defined(NO_QUIET)
#define QUIET announced
#else
#define QUIET learned
#endif

active proctype Old() {
	byte f;
	do
	:: atomic { (!leaving || lost) && nempty(old_tap) -> old_tap?f; got[f]++ }
	:: !leaving ->
#ifndef NO_RELEASED
		released = true;
#endif
		leaving = true
#ifdef NO_OUTCOME
	:: atomic { leaving && !lost && nempty(old_tap) -> old_tap?f; line!f }
#endif
	:: won -> break
	od;
	do
	:: old_tap?f ->
#ifndef NO_RELAY
		line!f
#endif
#ifdef NO_DRAIN
	:: QUIET -> ended = true; break
#endif
	:: atomic { QUIET && empty(old_tap) -> ended = true }; break
	od
}

inline take(way) {
	if
#ifndef NO_OWN
	:: f == OWN
#endif
#ifndef NO_TALLY
	:: lead[f] * way < 0
#endif
	:: else -> got[f]++
	fi;
	lead[f] = lead[f] + way
}

active proctype New() {
	byte f;
	bool sent;
	if
	:: leaving -> won = true
	:: leaving -> lost = true
	fi;
	won -> opened = true;
	left = left + !released;
	do
	:: !announced -> announced = true
	:: atomic { announced && !sent -> put(!ended, old_tap, OWN); sent = true }
	:: atomic { line?f -> take(1) }
	:: atomic { new_tap?f -> take(-1) }
	od
}

active proctype Check() {
	timeout -> assert(got[0] == 1 && got[1] == 1 && got[2] == 1 && got[OWN] == 0 && left == 1);
	do
	:: timeout -> skip	// the others wait for ever, which is no error
	od
}
