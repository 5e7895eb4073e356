/*
 * Tendermint's locks, journal, restarts and quorum reads, for the model checker spin. `check` runs it.
 *
 * Three replicas are correct. The fourth has signed every proposal and every vote and shows each to whom it likes, so
 * it needs no state: two correct votes make a quorum, and any batch is on offer in any round. Votes are never taken
 * back, and a replica may act on them at any later time or never, which covers loss, delay and reordering. Timers
 * may end at any moment, so a nil vote needs no reason.
 *
 * A write and the vote that waits for it are one step. A power loss comes between two steps, or cuts a write between
 * two records. Line numbers are those of Algorithm 1 in Buchman, Kwon and Milosevic (2018).
 *
 *   -DROUNDS=n      rounds in each height, 4 at most
 *   -DHEIGHTS=n     1 or 2
 *   -DCHANGE=1      the first height ends its epoch
 *   -DCHECKED=p     the properties to check, joined by |
 *   -DMISTAKE=m     drops one rule
 */

/* Properties. */
#define AGREEMENT   1   /* A height has one decision. */
#define VOTES_RISE  2   /* In a height, no correct replica signs at or below a step at which it has voted. */
#define FRESH_READS 4   /* At most one correct replica ever answers a later read from below a decided height. */
#define PROGRESS    8   /* Once the faults end, a request gets a height decided; see `calm.pml`. */
#define READS_END   16  /* Once the faults end, a height with a lock is decided even without a request. */
#define SAFETY      (AGREEMENT | VOTES_RISE | FRESH_READS)
#define ALL         (SAFETY | PROGRESS | READS_END)

/* Mistakes. */
#define LOCK_IGNORED              1
#define NIL_OVERWRITES_LOCK       2
#define OWN_VOTE_COUNTED_UNSYNCED 3
#define PREVOTE_NOT_JOURNALED     4
#define RESERVATION_IGNORED       5
#define CERTIFICATE_NOT_JOURNALED 6
#define LATER_STEPS_NOT_COUNTED   7
#define POLKA_NOT_CARRIED         8
#define VALID_WITHOUT_BATCH       9
#define CHANGE_NOT_AWAITED        10
#define REPLAY_RESETS_POSITION    11
#define READ_IGNORES_LOCK         12
#define READ_IGNORES_DECIDED      13
#define LOCK_STARTS_NO_TIMER      14

#ifndef MISTAKE
#define MISTAKE 0
#endif
#ifndef CHANGE
#define CHANGE 0
#endif

#define mistake(name)          (MISTAKE == name)
#define check(property, holds) assert(!((CHECKED) & property) || (holds))

/* Two batches are enough to disagree. */
#define NIL 0
#define V   1
#define W   2

/* An instance is a height in an epoch: the first height, the second in the same epoch, or the second in the next. */
#define FIRST        0
#define SAME_EPOCH   1
#define NEXT_EPOCH   2
#define INSTANCES    (HEIGHTS + CHANGE)
#define SECOND       (CHANGE -> NEXT_EPOCH : SAME_EPOCH)
#define height_of(n) (n != FIRST)

/* The steps of an instance are numbered in the order of signing. Step 0 is before any vote. */
#define prevote_of(r)   (2 * (r) + 1)
#define precommit_of(r) (2 * (r) + 2)
#define round_of(step)  (step == 0 -> 0 : (step - 1) / 2)
#define LAST_STEP       (2 * ROUNDS)

typedef Replica {
    /* In memory. */
    byte instance, step;        /* It signs only above this step. */
    bit restarted;              /* It found round 0 of the coming heights reserved. */
    bit abstains;               /* It is in such a round, and has not precommitted. */
    bit has_certificate;        /* It can prove the decision of the first height. */

    /* In the journal. */
    bit certified;
    byte lock_instance, lock_round, lock_value;
    bit lock_overwritten;
    byte position_instance, position_step;

    /* Known to the checks alone. */
    byte sent[INSTANCES];       /* The highest step of a vote that has left. */
    byte missed                 /* A bit for each decided height that a read here could have missed. */
}

/* The votes of correct replicas in one round. Counts suffice, because VOTES_RISE shows that nobody votes twice. */
typedef Round {
    byte prevoted;              /* V, W or both: the batches that have one prevote. */
    byte polka;
    bit precommitted            /* The polka's batch has one precommit. */
}

Replica replica[3];
Round rounds[INSTANCES * ROUNDS];
byte decided[HEIGHTS];
bit v_prevoted[INSTANCES];      /* V and W are interchangeable, so the first batch to get a prevote is called V. */

hidden byte j, k, n, swapped;

#define me         replica[i]
#define votes(r)   rounds[me.instance * ROUNDS + r]
#define locked(x)  (replica[x].lock_value != NIL && replica[x].lock_instance == replica[x].instance)
#define reached(n, step) ((replica[0].sent[n] >= step) + (replica[1].sent[n] >= step) + (replica[2].sent[n] >= step))

/* Lines 23 and 29. A mask has a bit for each round with a polka for the batch. */
#define polka_bit(r, v)  ((r < ROUNDS && votes(r % ROUNDS).polka == v) << r)
#define polkas(v)        (polka_bit(0, v) | polka_bit(1, v) | polka_bit(2, v) | polka_bit(3, v))
#define unlocks(r, v)    ((polkas(v) & ((1 << r) - 1)) >> me.lock_round)
#define acceptable(r, v) (!locked(i) || me.lock_value == v || unlocks(r, v) || mistake(LOCK_IGNORED))

/* The number of heights that a replica executes before it replies to a read. */
#define read_height(x) \
    (locked(x) && !mistake(READ_IGNORES_LOCK) -> height_of(replica[x].instance) + 1 : \
        (mistake(READ_IGNORES_DECIDED) -> 0 : height_of(replica[x].instance)))

#include "calm.pml"

inline decide(value) {
    check(AGREEMENT, decided[height_of(me.instance)] == NIL || decided[height_of(me.instance)] == value);
    decided[height_of(me.instance)] = value
}

/* The records of a write, in their order. */

inline write_certificate() {
    me.certified = me.has_certificate && !mistake(CERTIFICATE_NOT_JOURNALED)
}

inline write_lock(r) {
    me.lock_instance = me.instance;
    me.lock_round = r;
    me.lock_value = votes(r).polka;
    me.lock_overwritten = false
}

inline write_position() {
    me.position_instance = me.instance;
    me.position_step = me.step
}

inline sign(new_step) {
    check(VOTES_RISE, new_step > me.sent[me.instance]);
    me.step = new_step;
    me.sent[me.instance] = new_step;
    me.abstains = false
}

inline prevote(r, value) {
    sign(prevote_of(r));
    if
    :: r > 0 && !mistake(PREVOTE_NOT_JOURNALED) -> write_certificate(); write_position()
    :: else
    fi;
    v_prevoted[me.instance] = v_prevoted[me.instance] || value == V;
    if
    :: votes(r).prevoted & value -> votes(r).polka = value
    :: else -> votes(r).prevoted = votes(r).prevoted | value
    fi
}

inline precommit_nil(r) {
    sign(precommit_of(r));
    write_certificate();
    write_position();
    me.lock_overwritten = mistake(NIL_OVERWRITES_LOCK)
}

inline precommit_lock() {
    sign(precommit_of(me.lock_round));
    write_position();
    if
    :: votes(me.lock_round).precommitted -> decide(me.lock_value)
    :: else -> votes(me.lock_round).precommitted = true
    fi
}

inline enter(next) {
    me.instance = next;
    me.abstains = me.restarted && !mistake(RESERVATION_IGNORED);
    me.step = (me.abstains -> prevote_of(0) : 0)
}

inline begin_epoch() {
    me.restarted = false;
    enter(NEXT_EPOCH);
    write_certificate();
    write_position()
}

inline enter_second_height() {
    me.has_certificate = true;
    if
    :: CHANGE && !mistake(CHANGE_NOT_AWAITED) -> begin_epoch()
    :: else -> enter(SAME_EPOCH)
    fi
}

inline restart() {
    me.restarted = true;
    me.has_certificate = me.certified;
    me.lock_value = (me.lock_overwritten -> NIL : me.lock_value);
    n = (me.lock_instance > me.position_instance -> me.lock_instance : me.position_instance);
    enter(n);
    if
    :: me.instance == FIRST && me.certified -> enter_second_height()
    :: me.instance == NEXT_EPOCH && mistake(REPLAY_RESETS_POSITION) -> begin_epoch()
    :: else
    fi;
    if
    :: me.instance == me.position_instance && me.position_step > 0 -> me.step = me.position_step; me.abstains = false
    :: else
    fi;
    /* The write was cut after the lock, so the replica completes it. */
    if
    :: locked(i) && me.step < precommit_of(me.lock_round) -> precommit_lock()
    :: else
    fi
}

/* The liar completes the quorum of a read, so two correct replicas that miss a decision make the read stale. */
inline check_reads() {
    for (j : 0 .. 2) {
        for (k : 0 .. HEIGHTS - 1) {
            replica[j].missed = replica[j].missed | ((decided[k] != NIL && read_height(j) <= k) << k)
        }
    };
    check(FRESH_READS, !(replica[0].missed & replica[1].missed | replica[0].missed & replica[2].missed
        | replica[1].missed & replica[2].missed))
}

/* Clears whatever no later step can read, so that equivalent states are stored once. */
inline forget() {
    if
    :: me.position_instance != FIRST || me.certified ->
        me.sent[FIRST] = LAST_STEP;
        if
        :: me.lock_instance == FIRST -> me.lock_round = 0; me.lock_value = NIL
        :: else
        fi;
        me.position_step = (me.position_instance == FIRST -> 0 : me.position_step)
    :: else
    fi;
    me.restarted = me.restarted && me.instance == FIRST && HEIGHTS > 1 && !CHANGE;
    for (n : 0 .. INSTANCES - 1) {
        for (k : 0 .. ROUNDS - 1) {
            j = n * ROUNDS + k;
            rounds[j].prevoted = (rounds[j].polka != NIL || reached(n, prevote_of(k)) == 3 -> 0 : rounds[j].prevoted);
            rounds[j].precommitted = rounds[j].precommitted && reached(n, precommit_of(k)) < 3 &&
                rounds[j].polka != decided[height_of(n)];
            rounds[j].polka = (n == FIRST && HEIGHTS > 1 && reached(n, LAST_STEP) == 3 && decided[0] != NIL
                && replica[0].certified && replica[1].certified && replica[2].certified -> NIL : rounds[j].polka)
        }
    };
    skip
}

#define rank(x) ((((((((replica[x].instance * 9 + replica[x].step) * 3 + replica[x].lock_value) * 4 \
    + replica[x].lock_round) * 9 + replica[x].position_step) * 9 + replica[x].sent[FIRST]) * 9 \
    + replica[x].sent[INSTANCES - 1]) * 4 + replica[x].missed) * 32 + replica[x].abstains * 16 \
    + replica[x].restarted * 8 + replica[x].certified * 4 + (replica[x].position_instance != FIRST) * 2 \
    + (replica[x].lock_instance != FIRST))
#define swap(field) swapped = replica[j].field; replica[j].field = replica[j + 1].field; replica[j + 1].field = swapped

/* The correct replicas are interchangeable too, so they are kept in order. */
inline sort() {
    for (k : 0 .. 2) {
        j = k % 2;
        if
        :: rank(j) > rank(j + 1) ->
            swap(instance); swap(step); swap(restarted); swap(abstains); swap(has_certificate); swap(certified);
            swap(lock_instance); swap(lock_round); swap(lock_value); swap(lock_overwritten);
            swap(position_instance); swap(position_step); swap(missed);
            for (n : 0 .. INSTANCES - 1) { swap(sent[n]) }
        :: else
        fi
    };
    skip
}

/* Replica i votes in round r. */
inline vote() {
    if
    :: d_step { me.step < prevote_of(r) -> prevote(r, NIL) }
    :: d_step { me.step < prevote_of(r) && acceptable(r, V) -> prevote(r, V) }
    :: d_step { me.step < prevote_of(r) && acceptable(r, W) && v_prevoted[me.instance] -> prevote(r, W) }
    :: d_step { me.step < precommit_of(r) -> precommit_nil(r) }
    :: me.step < precommit_of(r) && votes(r).polka != NIL ->   /* Line 36, in the step propose too. */
        if
        :: d_step { write_certificate(); write_lock(r); precommit_lock() }
        :: d_step { write_certificate(); write_lock(r); restart() }
        :: d_step { mistake(OWN_VOTE_COUNTED_UNSYNCED) && votes(r).precommitted -> decide(votes(r).polka); restart() }
        fi
    :: else
    fi
}

active proctype cluster() {
    byte i, r;
    do
    :: atomic {
        if :: i = 0 :: i = 1 :: i = 2 fi;
        if
        :: r = round_of(me.step);
            /* Lines 47 and 55: a round can be entered once a quorum has reached the end of the one before. */
            do
            :: r + 1 < ROUNDS && reached(me.instance, precommit_of(r)) >= 2 -> r++
            :: break
            od;
            vote()
        :: d_step { HEIGHTS > 1 && me.instance == FIRST && decided[0] != NIL -> enter_second_height() }
        :: d_step { CHANGE && me.instance == SAME_EPOCH -> begin_epoch() }
        :: d_step { restart() }
        :: d_step { me.has_certificate && !me.certified -> write_certificate(); restart() }
        fi;
        d_step { check_reads(); forget(); sort(); i = 0; r = 0 }
    }
    :: d_step { (CHECKED) & PROGRESS -> calm(true); check(PROGRESS, finished) }
    :: d_step { (CHECKED) & READS_END && (locked(0) || locked(1) || locked(2)) -> calm(false); check(READS_END, finished) }
    od
}
