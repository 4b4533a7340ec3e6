// The rules for when a client's request must wait for its earlier ones (docs/reference/ordering.md, "Order within a
// connection"). A waiting request holds up only those that must follow it. The classes in brackets keep the state and
// do the waiting.
//
// 1. At its connection, a request waits for the earlier ones that it must follow, unless they have started on the same
//    path, which then keeps their order: must_wait_for() (Pipeline). A command that has kAfterOthers waits for
//    all replies, and one that stalls the input, such as BLPOP, holds up all later ones.
// 2. A shard's worker is such a path. It starts a client's tasks in the order of their arrival, also those that come
//    back from a transaction or a former leader (ClientQueues).
// 3. The path forks there, to this replica or another node. So a task waits for the earlier ones on the other branch:
//    must_follow() (SessionTracker).
// 4. Its replica must have applied what the answered ones wrote or saw (SessionTracker). A LOCAL read waits for that
//    only briefly, and only while the replica hears its leader.
#pragma once

#include <cstdint>

#include "server/table/level.h"

namespace capstan {

// The kinds of a client's unanswered requests for one shard, as a set of bits.
enum Unanswered : unsigned {
  kStrongHere = 1,  // this node has evaluated it, and holds the reply
  kStrongElsewhere = 2,
  kWeakReadElsewhere = 4,
  kWeakWriteElsewhere = 8,
  kAnyUnanswered = 15,
};

// How a request is about to run.
enum class RequestPath : uint8_t {
  kHere,
  kForwarded,
  kChained,    // forwarded to the replica that has the client's unanswered weak writes, and keeps their order
  kFromClock,  // on a state that a clock names in advance: a weak request with SESSION, or a follower's STRONG read
};

// A LOCAL read may pass all requests that have started.
inline bool is_ordered(Level level, bool writes) { return level != Level::kLocal || writes; }
// Returns the kinds of Unanswered that the request must wait for.
unsigned must_follow(RequestPath path, const BasicConsistency& consistency, bool writes = false);
// A request that has started in one shard and then needs a transaction waits for the replies that this node holds,
// because the shard's log does not order its effects on other shards. Only a mutant returns false.
bool converted_request_waits();

}  // namespace capstan
