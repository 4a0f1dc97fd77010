/* SPDX-License-Identifier: Apache-2.0
 *
 * One epoch of a VM whose primary is on server A, and whose backup is on server B. Either copy may give the other up
 * at any time, and any step may be delayed for ever, which covers cut cables, a witness that comes and goes, and
 * daemons that are down. A write to etcd may be applied long after it was sent.
 *
 * The backup must never go live if the primary has continued alone, and the servers must never both be fenced.
 * -DWITHOUT=RULE leaves a rule out, and -DREACH=expression shows that a state is reached.
 */

#define FIRST_ENDS 1 /* the times since a promise */
#define SECOND_BEGINS 2
#define PROMISE 4

#define older(age) age = (age < PROMISE -> age + 1 : age)
#ifndef REACH
#define REACH false
#endif

#ifndef WITHOUT
#define WITHOUT 0
#endif
#define lacks(rule) (WITHOUT == rule)

mtype = { ANSWER, REWRITE, WAIT, USED, KEEP, DROP, DAEMON, STORED, TURN, PROOF, DEADLINE, FLUSH };
mtype = { open, reserved, primary, backup };

mtype record = open; /* who has the next epoch in etcd */
mtype sent;          /* A's write that is on its way */
mtype late;          /* one that it has given up waiting for */

bit on_a = 1, on_b = 1, runs = 1; /* runs: the primary's process */
bit held, ending, used;           /* of A's daemon; only used survives a power cut */
bit alone, live;                  /* the primary has continued alone; the backup has taken over */
byte bound = PROMISE, relied = PROMISE; /* the age of A's promise, at A and at B */
byte contact = PROMISE;                 /* the age of B's promise, at both */
bit order_a, order_b, fenced_a, fenced_b, proven;

/* Each write compares the record's revision, so it makes those fail that are on their way. */
inline write(value) { record = value; sent = 0; late = 0 }

active proctype world() {
end:	do
	/* A reserves the epoch. */
	:: d_step { on_a && runs && !held && !used && !sent && (record == open || record == reserved) -> sent = reserved; held = lacks(ANSWER) }
	:: d_step { sent == reserved -> write(reserved); held = 1; ending = 0 }
	:: d_step { sent == open -> write(open) }
	:: d_step { sent -> late = sent; sent = 0 }
	:: d_step { late -> write(late) }
	:: d_step { lacks(REWRITE) && on_a && runs && !sent && record == reserved -> held = 1 }

	/* It uses the reservation, or releases it. */
	:: d_step { held -> ending = 1 }
	:: d_step { runs && held && ending && (bound == PROMISE || lacks(WAIT)) -> used = 1 }
	:: d_step { runs && used -> alone = 1 }
	:: d_step { on_a && used && record == reserved -> write(primary) }
	:: d_step { on_a && !sent && record == reserved && (!used || lacks(USED)) && (!held || ending && (bound == PROMISE || lacks(KEEP))) ->
		held = held && lacks(DROP); sent = open }

	/* The copies claim in etcd. One of release 0.8 reads a reservation as a claim that the primary has won. */
	:: d_step { runs && (record == open || record == reserved && lacks(DAEMON)) -> write(primary); alone = 1 }
	:: d_step { on_b && (record == open || record == reserved && lacks(STORED)) -> write(backup); live = 1 }

	/* Promises. A device carries an order out before time moves on. */
	:: d_step { on_a && on_b && held && !ending -> bound = 0; relied = 0 }
	:: d_step { on_a && on_b && !order_b -> contact = 0 }
	:: d_step { on_a && on_b && ending -> relied = PROMISE; bound = PROMISE }
	:: d_step { !order_a && !order_b -> older(bound); older(relied); older(contact) }

	/* Fencing. A is the first server. B overrules on its own etcd, which may lack what A and the witness have stored. */
	:: d_step { on_a && contact <= FIRST_ENDS -> order_a = 1 }
	:: d_step { on_b && relied < PROMISE && (contact >= SECOND_BEGINS || lacks(TURN)) -> order_b = 1 }
	:: d_step { order_a -> order_a = 0; on_b = 0; fenced_b = 1; bound = PROMISE }
	:: d_step { order_b -> order_b = 0; fenced_a = 1; on_a = 0; runs = 0; held = 0; late = (sent -> sent : late); sent = 0 }
	:: d_step { on_b && (!on_a || lacks(PROOF)) && (relied < PROMISE || lacks(DEADLINE)) -> proven = 1 }
	:: d_step { on_b && proven -> live = 1 }

	/* Failures. */
	:: runs = 0
	:: on_b = 0
	:: d_step { on_a -> on_a = 0; runs = 0; held = 0; used = used && !lacks(FLUSH); late = (sent -> sent : late); sent = 0 }
	:: d_step { !on_a && !fenced_a -> on_a = 1 }

	:: assert(!(alone && live) && !(fenced_a && fenced_b) && !(REACH))
	od
}
