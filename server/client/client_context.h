// The state of a worker that all parts for clients share: its settings, clocks, routing table and flags. It knows none
// of those parts, so a part that takes only this object and some references does not depend on ClientHost.
#pragma once

#include <event2/event.h>

#include <cstdint>

#include "base/clock.h"
#include "base/random.h"
#include "server/client/shared_client_state.h"
#include "server/execution/executor_host.h"

namespace capstan {

// Why commands of this worker cannot take the fast path; zero in the ordinary state.
enum WorkerFlag : uint32_t {
  kMonitored = 1u << 0,     // some connection of the node runs MONITOR
  kPausedWrites = 1u << 1,  // CLIENT PAUSE … WRITE
  kPausedAll = 1u << 2,     // CLIENT PAUSE
  kLevelRules = 1u << 3,    // levels by key pattern, or a default with options
  kShuttingDown = 1u << 4,
  kSlotsClosed = 1u << 5,  // a split or merge holds back commands
  kTraceNext = 1u << 8,    // the next operation may be sampled
};

class ClientContext {
 public:
  ClientContext(const ClientContext&) = delete;
  ClientContext& operator=(const ClientContext&) = delete;

  unsigned index() const { return turn_.worker(); }
  unsigned workers() const { return shared_.workers(); }
  unsigned owner(ShardId shard) const { return shared_.owner(shard); }
  const Settings& settings() const { return turn_.settings(); }
  const Router& router() const { return turn_.router(); }
  const SlotTable& slot_table() const { return router().table(); }
  SharedClientState& shared() { return shared_; }
  event_base* base() { return base_; }
  TurnContext& turn() { return turn_; }
  Figures& figures() { return turn_.figures(); }
  uint64_t random() { return random_.next(); }
  // The lowest limit of this node and of the others that hold replicas.
  const RequestLimit& request_limit() const { return turn_.memory_rules().limit; }
  uint32_t flags() const { return flags_; }
  void set_flag(WorkerFlag flag, bool on) { flags_ = on ? flags_ | flag : flags_ & ~flag; }

 protected:
  // `shared` and `base` outlive this object.
  ClientContext(SharedClientState& shared, unsigned index, event_base* base)
      : shared_(shared), base_(base), turn_(index), random_(static_cast<uint64_t>(monotonic_ns()) + index) {}
  ~ClientContext() = default;

  SharedClientState& shared_;
  event_base* const base_;
  TurnContext turn_;
  Random random_;
  uint32_t flags_ = 0;
};

}  // namespace capstan
