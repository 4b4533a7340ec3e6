#include "server/table/request_guard.h"

#include <algorithm>

#include "server/table/reply_limit.h"
#include "server/table/router.h"

namespace capstan {
namespace {

constexpr std::string_view kPostponedError = "TRYAGAIN the request waits for memory";

// Of the write set: the effect, its entry in the index, and the room for growth.
constexpr uint64_t kBytesPerEffect = sizeof(ElementEffect) * 3 / 2;

uint64_t excess_over(uint64_t bytes, uint64_t bound) { return bytes - std::min(bytes, bound); }

// Refuses a reply for which the automatic maxmemory-clients would close the client.
void check_room_at_client(Call& call, uint64_t room_bytes) {
  const uint64_t max_bytes = call.memory_rules->max_reply_bytes;
  if (room_bytes <= max_bytes || !call.reply().has_limit()) return;
  call.eval().memory().stop(RequestLimit{max_bytes}.error(room_bytes), false);
  throw CommandCutShort();
}

}  // namespace

// The figures are measured peaks of resident memory at the node that needs most, rounded. The copy that a growing
// buffer makes of itself is part of the evaluation.
uint64_t copies_of_reply(const MemoryRules& rules, uint8_t route) {
  const bool is_distributed = rules.has_several_workers || rules.limit.is_clustered;
  if ((route & kAcrossShards) != 0) return (route & kJoined) != 0 && is_distributed ? 6 : 3;
  if ((route & kJoined) != 0) return rules.limit.is_clustered ? 4 : 3;
  if ((route & (kToOtherWorker | kToOtherNode)) != 0) return 3;
  // In a cluster, a STRONG reply waits for the replicas in a buffer of its own.
  return ((route & kThroughTask) != 0 ? 2 : 1) + (rules.limit.is_clustered && (route & kInTransaction) == 0 ? 1 : 0);
}

void check_unwatched_work(Evaluation& evaluation, Call call) try {
  call.evaluation = &evaluation;
  call.can_postpone = false;
  const RequestGuard guard(call, call.reply().position());
  evaluation.memory().poll();
} catch (const CommandCutShort&) {
  // The meter is stopped now.
}

struct RequestGuard::Estimate {
  uint64_t allocated_bytes = 0;  // without the demand
  uint64_t peak_bytes = 0;
  // What remains after this run: its present size, and its need with the later copies.
  uint64_t state_bytes = 0;
  uint64_t state_need = 0;
  uint64_t write_set_bytes = 0;
  uint64_t write_set_need = 0;
};

CommandState* RequestGuard::state() const {
  return call_.slicing_state() != nullptr ? call_.slicing_state()->get() : nullptr;
}

// Work in slices gives the node its chance between them.
bool RequestGuard::can_postpone() const {
  return call_.can_postpone && (call_.reply_route & kAcrossShards) == 0 && state() == nullptr;
}

// A MULTI without locks has all its keys in one shard.
bool RequestGuard::is_joined() const {
  const bool is_split = call_.spec->join != Join::kNone && call_.router != nullptr && call_.router->table().size() > 1;
  const uint8_t route = call_.reply_route;
  return is_split && ((route & kAcrossShards) != 0 || (route & (kThroughTask | kInTransaction)) == kThroughTask);
}

// Outside a transaction, the parts of a split command have only their client in common.
uint64_t RequestGuard::request() const {
  return (call_.reply_route & kAcrossShards) == 0 && is_joined() ? call_.client : call_.transaction;
}

uint64_t RequestGuard::reply_copies() const {
  // A command in slices becomes a task after its first run.
  const int added = (is_joined() ? kJoined : 0) | (state() != nullptr ? kThroughTask : 0);
  return copies_of_reply(*call_.memory_rules, call_.reply_route | added);
}

// Of this command, in all its slices.
uint64_t RequestGuard::reply_bytes(const MemoryDemand& demand) const {
  const uint64_t in_state = state() != nullptr ? state()->held_bytes().reply : 0;
  return excess_over(call_.reply().position(), reply_start_) + in_state + demand.reply_bytes;
}

RequestGuard::Estimate RequestGuard::estimate(const MemoryDemand& demand, bool exact) const {
  constexpr uint64_t kCopiesForScript = 2;  // the reply, and Lua's strings
  constexpr uint64_t kCopiesOfPadding = 2;  // the rows, and their flush
  const RequestLimit& limit = call_.memory_rules->limit;
  MemoryMeter& meter = call_.eval().memory();
  const MemoryMeter::Details& details = meter.details();
  const Effects& effects = call_.eval().effects();
  const resp::OutputBuffer& out = call_.reply().out();
  const CommandState::HeldBytes held = state() != nullptr ? state()->held_bytes() : CommandState::HeldBytes();
  const RequestSize record = meter.record_size(effects.record(), exact);

  // A reply beyond the client's limit is dropped.
  const bool is_dropped = call_.reply().over_limit(held.reply + demand.reply_bytes);
  const bool stays_in_script = call_.from_script && (call_.reply_route & kFromBranch) == 0;
  const uint64_t copies = is_dropped ? 1 : stays_in_script ? kCopiesForScript : reply_copies();
  const uint64_t own_reply = reply_bytes(demand) - held.reply;

  RequestSize writes = record;
  writes += demand.write;
  writes.is_transaction = call_.from_script || (call_.reply_route & kInTransaction) != 0;
  writes.spans_shards = (call_.reply_route & kAcrossShards) != 0;

  Estimate result;
  result.state_bytes = held.working + held.reply + held.record;
  result.state_need = held.working + held.reply * copies + limit.cost({held.record, 0, 0});
  result.write_set_bytes =
      effects.kept_bytes() + record.arguments * kBytesPerEffect + details.guest_bytes + details.overlay_bytes;
  result.write_set_need = limit.cost(writes) + details.padding_bytes * kCopiesOfPadding +
                          excess_over(effects.kept_bytes(), record.bytes + demand.write.bytes + held.record) +
                          details.guest_bytes + details.overlay_bytes + meter.reply_bytes() * reply_copies() +
                          own_reply * copies;

  // The buffer's spare room is allocated, but not resident.
  const uint64_t spare = out.capacity() - out.size();
  const uint64_t known = result.write_set_bytes + result.state_bytes + own_reply - demand.reply_bytes + spare;
  result.allocated_bytes = meter.allocated_bytes(known) - spare;
  const uint64_t soon = result.allocated_bytes + demand.bytes + demand.write.arguments * kBytesPerEffect;
  const uint64_t loaded = meter.loaded_bytes(call_.eval().keyspace().memory().used_bytes());
  result.peak_bytes = std::max(soon, loaded + result.state_need + result.write_set_need);
  return result;
}

void RequestGuard::publish(const Estimate& estimate) const {
  const MemoryRules& rules = *call_.memory_rules;
  if (state() != nullptr) state()->held_memory.set(rules, request(), estimate.state_bytes, estimate.state_need);
  if ((call_.reply_route & kAcrossShards) == 0) return;
  call_.eval().memory().details().held.set(rules, request(), estimate.write_set_bytes, estimate.write_set_need);
}

void RequestGuard::admit(const MemoryDemand& demand) {
  if (call_.memory_rules == nullptr) return;
  const MemoryRules& rules = *call_.memory_rules;
  MemoryMeter& meter = call_.eval().memory();
  uint64_t own_share = meter.details().held.share_of(request());
  if (state() != nullptr) own_share += state()->held_memory.share_of(request());
  const uint64_t other_parts = excess_over(HeldMemory::needed_by(request()), own_share);

  Estimate need = estimate(demand, false);
  if (need.peak_bytes + other_parts > rules.limit.bytes) need = estimate(demand, true);
  const uint64_t needed_bytes = need.peak_bytes + other_parts;
  if (needed_bytes > rules.limit.bytes) meter.stop(rules.limit.error(needed_bytes), false);
  if (meter.is_stopped()) throw CommandCutShort();

  // A reply that the connection gets in one piece is given an eighth more room.
  const uint64_t whole_reply = meter.reply_bytes() + (call_.from_script ? 0 : reply_bytes(demand));
  const bool is_direct = (call_.reply_route & kThroughTask) == 0 && state() == nullptr;
  check_room_at_client(call_, whole_reply + (is_direct ? 0 : whole_reply / 8));

  const HasRoom room = rules.report({needed_bytes, can_postpone(), call_.client}, meter.details().reported_bytes);
  if (room != HasRoom::kNow) {
    const bool is_postponed = room == HasRoom::kLater;
    meter.stop(std::string(is_postponed ? kPostponedError : kNeverRoomError), is_postponed);
    throw CommandCutShort();
  }
  publish(need);
}

bool RequestGuard::ends_step(const MemoryDemand& demand, uint64_t charged_bytes) {
  const bool writes = demand.write.keys != 0;
  if (writes || call_.eval().memory().written_bytes() != step_.written_bytes) return false;
  step_.charged_bytes += charged_bytes;
  return step_.charged_bytes > step_.max_bytes;
}

void RequestGuard::check(const MemoryDemand& demand, uint64_t charged_bytes) {
  if (shorten_steps_ != nullptr && ends_step(demand, charged_bytes)) throw CommandCutShort();
  admit(demand);
}

void RequestGuard::before_growth(const resp::OutputBuffer& buffer, size_t bytes) {
  MemoryDemand demand{.bytes = std::max(buffer.size(), bytes)};
  if (&buffer == &call_.reply().out()) {
    // The buffer may begin with the replies of other requests.
    demand.bytes = std::max(excess_over(buffer.size(), reply_start_) + call_.eval().memory().reply_bytes(), bytes);
    const bool only_reads = (call_.spec->flags & kWrite) == 0;
    if (shorten_steps_ != nullptr && only_reads && excess_over(buffer.size() + bytes, reply_start_) > step_.max_bytes)
      throw CommandCutShort();
    // A reply that moves out of the command's state is counted there already.
    demand.reply_bytes = excess_over(bytes, state() != nullptr ? state()->held_bytes().reply : 0);
    // Outside a task, this is the connection's own buffer, and it is about to double.
    if (call_.memory_rules != nullptr && !call_.from_script && (call_.reply_route & kThroughTask) == 0)
      check_room_at_client(call_, 2 * excess_over(buffer.size(), reply_start_));
  }
  admit(demand);
}

void RequestGuard::finish_slowly(Outcome outcome) {
  const bool has_state = state() != nullptr && (outcome == Outcome::kAgain || outcome == Outcome::kFetch);
  if (outcome == Outcome::kDone || has_state) admit({});
  if (outcome != Outcome::kDone) return;
  call_.reply().out().truncate(reply_start_);
  call_.reply().raw(kReplyOverLimit);
}

Outcome RequestGuard::end_command() {
  stop_watching();
  Evaluation& evaluation = call_.eval();
  evaluation.conflicts().reset();
  call_.reply().out().truncate(reply_start_);
  // A connection's buffer counts toward maxmemory-clients with its whole capacity, until it is empty.
  call_.reply().out().free_spare_room(kWatchedBytes);
  if (evaluation.memory().is_stopped()) {
    evaluation.drop_caches();
    return reply_error(call_, evaluation.memory().error());
  }
  evaluation.view().invalidate();
  shorten_steps_(call_);
  return Outcome::kAgain;
}

}  // namespace capstan
