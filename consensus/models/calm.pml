/*
 * The end of the faults, for `tendermint.pml`, which tries it from every state that it reaches.
 *
 * The liar falls silent, and messages are faster than timers. The three correct replicas then have to decide the
 * highest height that one of them can prove to have begun. They start from the worst that their state allows: only
 * locked batches are left, and earlier prevotes make no polka. The run has one schedule and works on hidden
 * variables, so it adds no states.
 */

#define PROPOSE   0
#define PREVOTE   1
#define PRECOMMIT 2
#define NO_VOTE   3

/* How long nothing has happened: the timeout for a proposal is longer than the other two. */
#define SHORT 1
#define LONG  2

/* Enough for the round that the faults left behind, and then a turn for each of the four replicas. */
#define CALM_ROUNDS (ROUNDS + 4)

typedef Calm {
    byte present, abstaining, round, phase, own_prevote, own_precommit;
    byte locked_value, locked_round, valid_value, valid_round
}

hidden Calm node[3];
hidden byte target, finished, moved, silence, timers, choice, x, y;
hidden byte offer, offer_round, offer_polka_round;

#define it node[x]
#define count(holds) (holds(0) + holds(1) + holds(2))

/* Facts about replica p, as replica x sees them. */
#define beside(p)         (node[p].present && node[p].round == it.round)
#define ahead(p)          (node[p].present && node[p].round > it.round)
#define has_voted(p)      (node[p].present && (node[p].round > 0 || node[p].phase != PROPOSE))
#define prevotes_offer(p) (beside(p) && node[p].own_prevote == offer)
#define precommits_nil(p) (beside(p) && node[p].own_precommit == NIL)
#define precommits_own(p) (beside(p) && node[p].own_precommit == it.own_precommit)
#define shows_polka(p)    (beside(p) && node[p].own_precommit != NIL && node[p].own_precommit != NO_VOTE)
#define holds_lock(p)     (node[p].present && node[p].locked_value != NIL)
#define holds_valid(p)    (node[p].present && node[p].locked_value == it.valid_value)
#define past_prevote(p) \
    (mistake(LATER_STEPS_NOT_COUNTED) -> beside(p) && node[p].own_prevote != NO_VOTE : \
        ahead(p) || beside(p) && node[p].phase >= PREVOTE)
#define past_precommit(p) (ahead(p) || beside(p) && node[p].phase == PRECOMMIT)

#define offered (offer != NIL && offer_round == it.round)

inline start_round(next) {
    it.round = next;
    it.phase = PROPOSE;
    it.abstaining = false;
    it.own_prevote = NO_VOTE;
    it.own_precommit = NO_VOTE
}

inline cast_prevote(value) {
    it.phase = PREVOTE;
    it.own_prevote = value
}

inline cast_precommit(value) {
    it.phase = PRECOMMIT;
    it.own_precommit = value
}

inline lock(value) {
    it.locked_value = value;
    it.locked_round = it.round;
    it.valid_value = value;
    it.valid_round = it.round;
    cast_precommit(value)
}

/* Copies replica x. One that is behind gets the certificate, and begins the height. */
inline load() {
    it.present = replica[x].instance <= target;
    it.locked_value = NIL;
    it.locked_round = 0;
    start_round(0);
    it.abstaining = replica[x].restarted;
    if
    :: replica[x].instance == target ->
        it.round = round_of(replica[x].step);
        it.abstaining = replica[x].abstains;
        it.locked_value = (locked(x) -> replica[x].lock_value : NIL);
        it.locked_round = (locked(x) -> replica[x].lock_round : 0);
        if
        :: replica[x].step == prevote_of(it.round) && !it.abstaining -> cast_prevote(NIL)
        :: replica[x].step == precommit_of(it.round) ->
            it.own_prevote = NIL;
            choice = (it.locked_round == it.round -> it.locked_value : NIL);
            cast_precommit(choice)
        :: else
        fi
    :: else
    fi;
    it.valid_value = it.locked_value;
    it.valid_round = it.locked_round;
    /* The liar's last act is to show every polka, and to serve no batch. */
    for (y : 0 .. ROUNDS - 1) {
        if
        :: mistake(VALID_WITHOUT_BATCH) && rounds[target * ROUNDS + y].polka != NIL ->
            it.valid_value = rounds[target * ROUNDS + y].polka;
            it.valid_round = y
        :: else
        fi
    };
    skip
}

/*
 * Replica x follows the first rule that applies, as `if` does within `d_step`. The proposer is the round's number
 * mod 4, and 3 is the liar. An abstaining replica never locks here, although the engine lets it.
 */
inline follow_rules(request) {
    timers = (request || it.round > 0 || offered || count(has_voted) >= 2
        || count(holds_lock) > 0 && !mistake(LOCK_STARTS_NO_TIMER));
    y = true;
    if
    :: it.own_precommit != NIL && it.own_precommit != NO_VOTE && count(precommits_own) == 3 ->   /* Line 49. */
        finished = true
    :: count(ahead) >= 2 ->   /* Line 55. */
        start_round(it.round + 1)
    :: it.abstaining && it.phase != PRECOMMIT && timers ->
        cast_precommit(NIL)
    :: it.round % 4 == x && it.phase == PROPOSE && !it.abstaining && (offer == NIL || offer_round < it.round) &&
        (it.valid_value == NIL -> request || it.round > 0 : count(holds_valid) > 0) ->   /* Lines 14 to 19. */
        /* A new batch differs from V and W, so that no lock fits it by luck. */
        offer = (it.valid_value == NIL -> NO_VOTE + 1 + it.round : it.valid_value);
        offer_round = it.round;
        offer_polka_round = (it.valid_value == NIL || mistake(POLKA_NOT_CARRIED) -> 0 : it.valid_round + 1)
    :: it.phase == PROPOSE && !it.abstaining && offered ->   /* Lines 22 and 28. */
        choice = (it.locked_value == NIL || it.locked_value == offer || offer_polka_round > it.locked_round ->
            offer : NIL);
        cast_prevote(choice)
    :: it.phase != PRECOMMIT && offered && count(prevotes_offer) == 3 ->   /* Line 36. */
        lock(offer)
    :: it.phase != PRECOMMIT && !it.abstaining && count(shows_polka) > 0 && !mistake(POLKA_NOT_CARRIED) ->
        choice = (shows_polka(0) -> 0 : (shows_polka(1) -> 1 : 2));
        choice = node[choice].own_precommit;
        lock(choice)
    :: it.phase != PRECOMMIT && count(precommits_nil) >= 2 ->
        cast_precommit(NIL)
    :: silence == LONG && timers && it.phase == PROPOSE ->   /* Line 57. */
        cast_prevote(NIL)
    :: silence >= SHORT && timers && it.phase == PREVOTE && count(past_prevote) == 3 ->   /* Lines 34 and 61. */
        cast_precommit(NIL)
    :: silence >= SHORT && timers && count(past_precommit) == 3 && it.round + 1 < CALM_ROUNDS ->   /* Lines 47 and 65. */
        start_round(it.round + 1)
    :: else -> y = false
    fi;
    moved = moved || y;
    silence = (y -> 0 : silence)
}

/* Sets `finished` if the height is decided. A timer ends only when nothing else can happen. */
inline calm(request) {
    target = (replica[0].has_certificate || replica[1].has_certificate || replica[2].has_certificate -> SECOND : FIRST);
    for (x : 0 .. 2) { load() };
    /* Without a request only locks of this height have to end, since the earlier one is decided. */
    finished = !request && count(holds_lock) == 0;
    offer = NIL;
    silence = 0;
    do
    :: !finished && silence <= LONG ->
        moved = false;
        for (x : 0 .. 2) {
            if
            :: it.present -> follow_rules(request)
            :: else
            fi
        };
        silence = (moved -> 0 : silence + 1)
    :: else -> break
    od;
    skip
}
