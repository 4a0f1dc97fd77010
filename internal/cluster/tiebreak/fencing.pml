/* SPDX-License-Identifier: Apache-2.0
 *
 * The five rules of fencing, for one epoch. Server 0 is the first. Each server may have a primary with a reservation, whose
 * backup is on the other. Time moves in ticks, in each of which both servers do all that they can, in either order.
 * ties.pml has etcd, and lets any step be delayed.
 *
 * Either one server fails for good, or the cable is cut twice, at any instants and for any times, also for ever. A server's
 * LAN may go with it, and daemons restart. A device may be without power, or be reached only through that cable. It takes any
 * time up to CUT. A cable that the devices depend on is cut only once: a second cut could keep the proof from a server whose
 * order has just got through, and no rule can make up for that.
 *
 * Safety: no backup takes over from a primary that has continued, the servers never switch each other off, and a server
 * without a LAN gives no order. Liveness: every VM is served in the end, as it would be without devices. So is that of a
 * server which has failed, if its device has power.
 *
 * -DWITHOUT=RULE leaves a rule out, and -DREACH=expression shows that a state is reached.
 */

#define QUIET 2 /* the silence before an order */
#define CUT 4
#define TURN_TIME (QUIET + 3 + CUT)
#define promise_time(i) (i == 0 -> TURN_TIME + 1 : TURN_TIME + 4 + CUT)

#ifndef REACH
#define REACH false
#endif
#ifndef WITHOUT
#define WITHOUT 0
#endif
#define lacks(rule) (WITHOUT == rule)
#define less(n) n = (n > 0 -> n - 1 : 0)

mtype = { WAIT, EXPIRE, LAN, AGENT, WAIVE, REFUSE, MEMORY, TURN };

bit on[2] = 1, hangs[2], fenced[2], failed[2];
bit holds[2], alone[2], live[2]; /* it has a primary; that has continued; its backup of the other's VM has taken over */
bit dead[2], shared;             /* the device of a server has no power; the devices are behind the cable */
bit cut, off_lan[2], broken;     /* broken: the copies have given each other up */
byte cuts = 2;

byte quiet[2], served[2];         /* for how long the other server has been silent, and the LAN has answered */
byte bound[2], term[2], rely[2];  /* what is left of: its promise; the other's last answer; the promise about the other's VM */
byte turn;                        /* what is left of the first server's turn */
byte order[2], lands[2];          /* what is left of its order, and until its device switches it off */
bit agent[2];

#define covered(i) (holds[1 - i] -> rely[i] : term[i])
#define in_time(i) (covered(i) > CUT && (i == 1 || turn > CUT))
#define is_served(i, j) (!holds[i] || on[i] && (!broken || alone[i]) || on[j] && live[j] || failed[i] && dead[i])

inline talk(i) {
	quiet[0] = 0; quiet[1] = 0;
	if
	:: !order[1 - i] || lacks(REFUSE) ->
		term[i] = promise_time(i);
		turn = (i == 0 -> TURN_TIME : turn);
		if
		:: !broken -> bound[1 - i] = term[i]; rely[i] = term[i]
		:: else
		fi
	:: else
	fi;
	if
	:: broken && (!order[1 - i] || lacks(WAIVE)) -> bound[i] = 0; rely[1 - i] = 0
	:: else
	fi
}

inline fence(i) {
	if
	:: !on[1 - i] && !hangs[1 - i] && !dead[1 - i] && !(shared && cut) ->
		bound[i] = 0; agent[i] = 0;
		live[i] = live[i] || holds[1 - i] && rely[i] > 0
	:: else ->
		if
		:: broken && quiet[i] == QUIET && (served[i] == QUIET || lacks(LAN)) && in_time(i) && (i == 0 || turn == 0 || lacks(TURN)) ->
			assert(!off_lan[i]);
			order[i] = covered(i); agent[i] = 1
		:: else -> agent[i] = agent[i] && (in_time(i) || lacks(AGENT) && order[i])
		fi
	fi
}

inline act(i) {
	if
	:: on[i] ->
		if
		:: !cut && on[1 - i] -> talk(i)
		:: else
		fi;
		fence(i);
		alone[i] = alone[i] || holds[i] && broken && (!bound[i] || lacks(WAIT));
		if
		:: agent[i] && !dead[1 - i] && !(shared && cut) && !lands[1 - i] ->
			agent[i] = 0;
			if
			:: lands[1 - i] = 1
			:: lands[1 - i] = CUT
			fi
		:: else
		fi
	:: else
	fi
}

inline age(i) {
	if
	:: lands[i] == 1 -> on[i] = 0; hangs[i] = 0; fenced[i] = 1
	:: else
	fi;
	less(lands[i]); less(term[i]); less(rely[i]); less(order[i]);
	bound[i] = (lacks(EXPIRE) || bound[i] == 0 -> bound[i] : bound[i] - 1);
	quiet[i] = (quiet[i] < QUIET -> quiet[i] + 1 : QUIET);
	served[i] = (off_lan[i] -> 0 : (served[i] < QUIET -> served[i] + 1 : QUIET))
}

inline choose(b) { if :: b = 0 :: b = 1 fi }

inline strike(i) {
	if
	:: cuts == 2 -> cuts = 0; on[i] = 0; failed[i] = 1; choose(hangs[i])
	:: cuts > shared && !cut -> cuts--; cut = 1; choose(off_lan[i])
	:: !failed[1 - i] -> agent[i] = 0; order[i] = (lacks(MEMORY) -> 0 : order[i]) /* its daemon restarts */
	fi
}

active proctype world() {
	atomic {
		choose(holds[0]); choose(holds[1]); choose(dead[0]); choose(dead[1]); choose(shared);
		talk(0); talk(1); served[0] = QUIET; served[1] = QUIET
	};
	do
	:: atomic {
		if
		:: skip
		:: strike(0)
		:: strike(1)
		:: cut -> cut = 0; off_lan[0] = 0; off_lan[1] = 0
		fi;
		broken = broken || cut || !on[0] || !on[1];
		age(0); age(1); less(turn);
		if
		:: true -> act(0); act(1)
		:: true -> act(1); act(0)
		fi;
		assert(!(alone[0] && live[1]) && !(alone[1] && live[0]) && !(fenced[0] && fenced[1]) && !(REACH))
	}
	od
}

ltl goes_on { <> [] (is_served(0, 1) && is_served(1, 0)) }
