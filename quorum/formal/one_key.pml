/* STRONG commands beside weak writes, on one string key with three replicas. Quoted names are sections of
 * docs/internals/model.md. `./capstan test formal_model` checks the model. To read a counterexample, copy this file and
 * run:
 *
 *   spin -DOFF=FixWinner -run -DNOREDUCE one_key.pml && spin -DOFF=FixWinner -t one_key.pml
 *
 * The trace prints versions, values and contexts as bit sets of dots: 10 means the dots 1 and 3 (see "Records").
 */

#ifndef WEAK
#define WEAK 2     /* weak writes, at most 3 */
#endif
#ifndef ENTRIES
#define ENTRIES 3  /* length of the Raft log, at most 4 */
#endif
#ifndef CLIENTS
#define CLIENTS 2  /* STRONG commands in progress, at most 2; reads that need no entry repeat without limit */
#endif
#ifndef OFF
#define OFF 0      /* the rule to switch off */
#endif
#ifndef ONLY
#define ONLY 0     /* the property to check; 0 checks all */
#endif
#ifndef EXCEPT
#define EXCEPT 0   /* a property to leave out */
#endif

mtype = { WaitForContext, RemoveOnlyCovered, FixWinner, SeePending, WaitForCommit, ReadSettles, WriteSettles,
          FollowerGate, FirstEntrySettles, ServeAfterFirstEntry,
          WeakSetReplaces, WeakSetReplacesStrong, WeakDelRemovesStrong }
#define ON(rule) (OFF != rule)

mtype = { Linearizable,  /* a plain register explains all STRONG replies */
          SeenRemoved,   /* no state that includes a SET or DEL has a value that this write saw */
          SameState,     /* replicas that have applied the same records have the same versions */
          AllApplied }   /* when replication ends, each replica has applied all surviving records */
#define CHECKED(property) ((ONLY == 0 || ONLY == property) && EXCEPT != property)
#define CHECK(property, holds) \
  if :: CHECKED(property) && !(holds) -> printf("%e is violated\n", property); assert(false) :: else fi

/* A situation that the search must reach. The verifier prints each text once, and the test expects them all. */
#ifdef WITNESSES
#define WITNESS(condition, text) if :: (condition) -> c_code { static int seen; if (!seen++) puts(text); } :: else fi
#else
#define WITNESS(condition, text) skip
#endif

/* ---- "Records"
 * Dots 0 to 2 are weak writes, and 3 to 6 are Raft entries. A clock is the bit set of the dots that it covers.
 * Each SET writes a value of its own, so the bit of its dot also stands for its version and its value. */

#define DOTS 7
#define BIT(n) (1 << (n))
#define HAS(set, n) (((set) & BIT(n)) != 0)
#define SEVERAL(set) ((set & (set - 1)) != 0)
#define COVERS(clock, dots) (((dots) & ~(clock)) == 0)
#define ENTRY(index) (2 + (index))
#define UP_TO(index) ((BIT(index) - 1) << 3)
#define WEAK_PART(clock) ((clock) & 7)
#define NIL 128
#define ANY 255

mtype = { Set, Del, Fix, Empty }
mtype kind[DOTS];
byte context[DOTS];
byte over[DOTS];      /* the losers that a Fix removes */
byte older[DOTS];     /* the versions known to have a lower timestamp */
byte weak_writes;

byte applied[3], versions[3];  /* of each replica */

/* Only replica 0 can lose its disk, and a replica fetches from any other, so two clocks describe the journals. */
byte held;            /* the weak writes in some journal */
byte safe;            /* those in the journal of replica 1 or 2 */

/* Raft is given: there is one leader and one log, and a committed entry stays. */
byte leader, last, committed;
byte first_entry;     /* of the second leader's term */
byte unsettled;       /* weak writes that the leader has applied in its term, until it applies an entry over them */
byte awaits[CLIENTS]; /* the index whose commit releases a client's reply; 0: the client is idle */
#define LAST_CONTEXT (last == 0 -> 0 : context[ENTRY(last)])

hidden byte i, c, op, ran, fits;  /* scratch within one d_step */

/* ---- The oracle
 * It sees only commands and replies, and tracks every order in which a plain register could have run them.
 * A STRONG command takes effect between its call and its reply, and never if the reply is TRYAGAIN.
 * A weak write takes effect at most once, at any time after its call. */

#define OPS (WEAK + CLIENTS)
byte needs[OPS];        /* the register's values that fit the operation's reply */
byte stores[OPS];       /* the value that it writes; 0: none */
byte possible[32];      /* for each set of open operations that took effect, the register's possible values */

inline oracle_call(slot, needed, stored) {
  needs[slot] = needed; stores[slot] = stored;
  for (ran : 0 .. BIT(OPS) - 1) {
    op = 0;
    do
    :: possible[ran] != 0 && op < OPS ->
       fits = (HAS(ran, op) -> 0 : possible[ran] & needs[op]);
       possible[ran | BIT(op)] = possible[ran | BIT(op)] | (fits && stores[op] -> stores[op] : fits);
       op++
    :: else -> break
    od
  }
  skip
}

inline oracle_reply(slot, took_effect) {
  fits = 0;
  for (ran : 0 .. BIT(OPS) - 1) {
    possible[ran] = (HAS(ran, slot) -> 0 : possible[ran | (took_effect << (slot))]);
    fits = fits | possible[ran]
  }
  CHECK(Linearizable, fits != 0);
  needs[slot] = 0; stores[slot] = 0
}

/* ---- A write removes what it saw
 * The oracle lets a weak write take effect late or never, so it accepts one that leaves the old value in place.
 * This property uses neither contexts nor the join, and no rule of the protocol reads its variable. */

byte seen_by[DOTS];  /* for a SET or DEL: the records applied at its node, and at STRONG also all earlier entries */
#define SEEN(records, dot) (HAS(records, dot) * seen_by[dot])
#define OBSOLETE(r) (SEEN(r, 0) | SEEN(r, 1) | SEEN(r, 2) | SEEN(r, 3) | SEEN(r, 4) | SEEN(r, 5) | SEEN(r, 6))

/* ---- Two reductions of the search, which lose no behaviour
 * 1. A follower's state affects others only when it writes or is elected, or when a disk is lost. So it applies
 *    records just before such an event, while the others pause.
 * 2. A follower that can no longer write or lead is emptied. Whenever the leader has applied everything, replica 2
 *    stands for such followers: it applies all records in every order, and is compared with the leader. */

#define NOBODY 3
byte catching_up = NOBODY;
#define MAY_ACT(n) (catching_up == NOBODY || catching_up == n)
#define MATTERS(n) (weak_writes < WEAK || n == leader || n == 1)
#define MAY_CATCH_UP(n) (MAY_ACT(n) && (MATTERS(n) || (n == 2 && applied[leader] == (held | UP_TO(last)))))

inline resume() {
  for (i : 0 .. 2) { applied[i] = (MATTERS(i) -> applied[i] : 0); versions[i] = (MATTERS(i) -> versions[i] : 0) }
  catching_up = NOBODY
}

/* ---- "Join" */

/* The versions that a weak write wrongly keeps. There are none while all rules are on. */
#define SPARED_BY_SET (!ON(WeakSetReplaces) * ANY | !ON(WeakSetReplacesStrong) * UP_TO(ENTRIES))
#define SPARED_BY_DEL (!ON(WeakDelRemovesStrong) * UP_TO(ENTRIES))
#define SPARED(dot) (dot >= ENTRY(1) -> 0 : (kind[dot] == Set -> SPARED_BY_SET : SPARED_BY_DEL))
#define REMOVED(dot) ((ON(RemoveOnlyCovered) -> context[dot] : ANY) & ~SPARED(dot))

inline join(state, dot) {
  state = state & ~over[dot];
  state = state & ~(kind[dot] == Set || kind[dot] == Del -> REMOVED(dot) : 0);
  state = state | (kind[dot] == Set -> BIT(dot) : 0)
}

#define AGREE(a, b) (applied[a] != applied[b] || versions[a] == versions[b])

inline apply(n, dot) {
  safe = safe | (n == 0 -> 0 : WEAK_PART(BIT(dot)));
  join(versions[n], dot);
  applied[n] = applied[n] | BIT(dot);
  unsettled = (n != leader -> unsettled : (dot < ENTRY(1) -> unsettled | BIT(dot) : unsettled & ~context[dot]));
  printf("replica %d applies dot %d and has the versions %d\n", n, dot, versions[n]);
  CHECK(SeenRemoved, (versions[n] & OBSOLETE(applied[n])) == 0);
  CHECK(SameState, AGREE(0, 1) && AGREE(0, 2) && AGREE(1, 2))
}

/* A replica fetches and applies records in any order that the join allows, after any delay. That covers partitions.
 * Each such step adds to a bounded set, so replication ends. AllApplied and SameState then mean convergence. */
#define AVAILABLE (held | UP_TO(committed))
#define CAN_APPLY(n, dot) (HAS(AVAILABLE & ~applied[n], dot) && \
                           COVERS(applied[n], context[dot] & (ON(WaitForContext) -> ANY : UP_TO(ENTRIES))))
#define APPLY(dot) d_step { CAN_APPLY(self, dot) -> apply(self, dot); catching_up = (self == leader -> NOBODY : self) }

proctype replica(byte self) {
  do
  :: atomic {
       MAY_CATCH_UP(self) ->
       if
       :: APPLY(0) :: APPLY(1) :: APPLY(2) :: APPLY(3) :: APPLY(4) :: APPLY(5) :: APPLY(6)
       :: else -> d_step {
            CHECK(AllApplied, applied[self] == AVAILABLE);
            WITNESS(leader == 1 && applied[1] == applied[2] && SEVERAL(versions[2]), "seen: siblings have converged")
          }
       fi
     }
  od
}

/* ---- "EVENTUAL" and "LOCAL". A quorum only delays the reply, so both levels write alike. */

inline weak_write(n, command, new_value) {
  printf("weak %e at replica %d\n", command, n);
  oracle_call(weak_writes, ANY, new_value);
  seen_by[weak_writes] = applied[n];
  kind[weak_writes] = command; context[weak_writes] = applied[n];
  apply(n, weak_writes);
  held = held | BIT(weak_writes);
  weak_writes++;
  resume()
}

proctype weak_client(byte self) {
  do
  :: d_step { MAY_ACT(self) && weak_writes < WEAK -> weak_write(self, Set, BIT(weak_writes)) }
  :: d_step { MAY_ACT(self) && weak_writes < WEAK && versions[self] != 0 -> weak_write(self, Del, NIL) }
  od
}

/* ---- "STRONG" and "Settling"
 * A command is called when the leader evaluates it, and answered as early as the rules allow. A delay on either side
 * would only give the oracle more orders to choose from. */

#define SERVES (COVERS(applied[leader], UP_TO(first_entry)) || !ON(ServeAfterFirstEntry))
#define APPLIED_IF(condition) ((condition) * applied[leader])  /* or the empty clock */

inline propose(mutation, clock, losers) {
  context[ENTRY(last + 1)] = LAST_CONTEXT | UP_TO(last) | clock;
  last++;
  kind[ENTRY(last)] = mutation; over[ENTRY(last)] = losers;
  printf("entry %d is %e with the context %d\n", last, mutation, context[ENTRY(last)])
}

inline answer(who, succeeded) {
  printf("client %d is answered, success: %d\n", who, succeeded);
  oracle_reply(WEAK + who, succeeded);
  awaits[who] = 0
}

/* The leader sees its applied state plus its pending records. A read depends on those that change or settle the key. */
inline evaluate() {
  view = versions[leader];
  for (i : 1 .. last) {
    if
    :: !HAS(applied[leader], ENTRY(i)) && kind[ENTRY(i)] != Empty && ON(SeePending) -> join(view, ENTRY(i)); saw = i
    :: else -> saw = (unsettled & context[ENTRY(i)] & ~(i == 1 -> 0 : context[ENTRY(i - 1)]) -> i : saw)
    fi
  }
  for (i : 0 .. DOTS - 1) { beaten = beaten | (HAS(view, i) -> older[i] : 0) }
  CHECK(SeenRemoved, (view & OBSOLETE(applied[leader] | UP_TO(last))) == 0);
  skip
}

inline strong_write(command, old_values, new_value) {
  printf("client %d: STRONG %e\n", client, command);
  seen_by[ENTRY(last + 1)] = applied[leader] | UP_TO(last);
  propose(command, APPLIED_IF(unsettled && ON(WriteSettles)), 0);
  oracle_call(WEAK + client, old_values, new_value);
  awaits[client] = last
}

/* "A STRONG read fixes the winner" */
#define MUST_FIX (SEVERAL(view) && ON(FixWinner))
#define MUST_SETTLE (!COVERS(LAST_CONTEXT, unsettled) && ON(ReadSettles))

inline strong_read() {
  printf("client %d: STRONG Get of the versions %d reads %d\n", client, view, value);
  for (i : 0 .. DOTS - 1) { older[i] = older[i] | (value == BIT(i) -> view - value : 0) }
  WITNESS(WEAK_PART(value) && view != WEAK_PART(view), "seen: a weak SET beats a STRONG one");
  WITNESS(WEAK_PART(view) && !WEAK_PART(value), "seen: a STRONG SET beats a weak one");
  WITNESS(value == BIT(0) && HAS(view, 1), "seen: a skewed clock lets the earlier write win");
  WITNESS(value == NIL && kind[1] == Del && kind[ENTRY(2)] == Fix && committed == 2 && last == 2,
          "seen: a weak DEL has removed a fixed winner");
  WITNESS(weak_writes == 2 && held == value && first_entry > 1 && (value & context[ENTRY(1)]),
          "seen: a settled write has survived the loss of a disk, and another write has not");
  if
  :: MUST_FIX -> propose(Fix, APPLIED_IF(unsettled && ON(ReadSettles)), view - value); saw = last
  :: !MUST_FIX && MUST_SETTLE -> propose(Empty, applied[leader], 0); saw = last
  :: else
  fi;
  oracle_call(WEAK + client, value, 0);
  if
  :: saw > committed && ON(WaitForCommit) -> awaits[client] = saw
  :: else -> answer(client, true)
  fi
}

/* "Resolution" by lww. Clocks have any skew, so the first read that compares two timestamps finds either order. */
#define LOWEST(set) ((set) & -(set))
#define ABOVE(set, member) ((set) & -(2 * member))

proctype strong_clients() provided (MAY_ACT(leader)) {
  byte client, view, saw, beaten, value;
  do
  :: atomic {
       d_step {
         SERVES && (awaits[0] == 0 || awaits[CLIENTS - 1] == 0) -> client = (awaits[0] == 0 -> 0 : 1); evaluate()
       }
       if
       :: d_step { last < ENTRIES -> strong_write(Set, ANY, BIT(ENTRY(last))) }
       :: d_step { last < ENTRIES && view != 0 -> strong_write(Del, ANY - NIL, NIL) }  /* otherwise DEL is a read */
       :: last < ENTRIES || !(MUST_FIX || MUST_SETTLE) ->
          value = (view == 0 -> NIL : LOWEST(view & ~beaten));
          do
          :: ABOVE(view & ~beaten, value) -> value = LOWEST(ABOVE(view & ~beaten, value))
          :: break
          od;
          skip; d_step { strong_read() }
       :: else
       fi;
       client = 0; view = 0; saw = 0; beaten = 0; value = 0
     }
  od
}

/* The periodic empty record. Its context may be any causally closed part of the applied clock. */
#define CLOSED(clock, dot) (!HAS(clock, dot) || COVERS(clock, WEAK_PART(context[dot])))
#define SETTLE(part) d_step { (part & unsettled & ~LAST_CONTEXT) && COVERS(applied[leader], part) && \
                              CLOSED(part, 1) && CLOSED(part, 2) -> propose(Empty, part, 0) }

proctype settler() provided (MAY_ACT(leader) && SERVES && last < ENTRIES) {
  do
  :: SETTLE(1) :: SETTLE(2) :: SETTLE(3) :: SETTLE(4) :: SETTLE(5) :: SETTLE(6) :: SETTLE(7)
  od
}

/* The gate: a follower accepts the entries up to an index only after it has fetched their context from the leader. */
inline accept_entries(index) {
  safe = safe | (index > 0 && ON(FollowerGate) -> held & context[ENTRY(index)] : 0)
}

inline commit() {
  committed = (committed < first_entry -> first_entry : committed + 1);
  accept_entries(committed);
  printf("entry %d commits\n", committed);
  for (c : 0 .. CLIENTS - 1) {
    if
    :: awaits[c] != 0 && awaits[c] <= committed -> answer(c, true)
    :: else
    fi
  }
  skip
}

proctype raft() provided (MAY_ACT(leader) && committed < last) {
  do
  :: d_step { commit() }
  od
}

/* ---- A change of leader
 * The followers are alike, so replica 1 wins. It has accepted any prefix of the log with all committed entries. */

inline elect() {
  printf("replica 1 leads with %d entries\n", inherited);
  accept_entries(inherited);
  last = inherited; unsettled = 0;
  WITNESS(last > committed && kind[ENTRY(last)] == Fix, "seen: the new leader inherits a pending Fix");
  WITNESS(kind[ENTRY(last + 1)] == Fix, "seen: the new leader drops a pending Fix");
  WITNESS(!COVERS(applied[1], WEAK_PART(LAST_CONTEXT)), "seen: the new leader has not applied an inherited context");
  for (i : last + 1 .. ENTRIES) {
    kind[ENTRY(i)] = 0; context[ENTRY(i)] = 0; over[ENTRY(i)] = 0; older[ENTRY(i)] = 0; seen_by[ENTRY(i)] = 0
  }
  for (i : 0 .. DOTS - 1) { older[i] = WEAK_PART(older[i]) | (older[i] & UP_TO(last)) }
  for (c : 0 .. CLIENTS - 1) {
    if
    :: awaits[c] > last -> answer(c, false)
    :: else
    fi
  }
  propose(Empty, APPLIED_IF(ON(FirstEntrySettles)), 0);
  first_entry = last
}

proctype failover() {
  byte inherited;
  atomic {
    MAY_ACT(1) && committed < ENTRIES -> inherited = committed;
    do
    :: inherited < last && inherited < ENTRIES - 1 -> inherited++
    :: break
    od;
    leader = 1;
    d_step { elect(); inherited = 0; resume() }
  }
  do  /* The old leader may lose its disk, now or later. It returns empty, and never reuses a dot ("Identities"). */
  :: d_step {
       MAY_ACT(2) -> printf("replica 0 loses its disk\n");
       held = safe; applied[0] = 0; versions[0] = 0; resume()
     }
  od
}

init {
  byte n;
  atomic {
    possible[0] = NIL;
    for (n : 0 .. 2) { run replica(n); run weak_client(n) }
    run strong_clients(); run settler(); run raft(); run failover()
  }
}
