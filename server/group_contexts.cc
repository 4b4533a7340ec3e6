// Where log R and the writers' logs meet: its records wait for their contexts, settle what writers have written, and
// retire writers (model, "Settling" and "Identities").
//
// No context of log R names what a retired writer's log has no more: who took the record held all of its context, so
// the log ended no earlier. Only writers' records may have such causes.
#include <algorithm>

#include "base/check.h"
#include "quorum/contribution_folding.h"
#include "server/group_member.h"
#include "server/log.h"

namespace capstan {

using consensus::Index;
using consensus::Time;

// Of log R everything below the entry is held when it is taken.
bool GroupMember::holds_context_of(std::string_view record) {
  Decoder in(record);
  if (!decode_record_head_into(log_, in, record_)) return false;  // flags of a newer version: it stands still
  Clock& context = record_.context;
  context.set(log_, 0);
  if (context.empty() || writers_.held().covers(context)) return true;
  writers_.want(context);
  return false;
}

// It was held when the entry was taken, so it can be joined, now that all before the entry is.
void GroupMember::join_context(const Record& record) {
  writers_.join_context(record.context);
  rejoin_pending();
  CHECK(services_.keyspace.applied().covers(record.context), "a record's context is applied before it");
}

// ---- settling

Clock GroupMember::next_context() const {
  Clock context = context_;
  context.set(log_, next_number() - 1);
  return context;
}

// Of the log's last entry, which is at that index, or will be.
void GroupMember::note_context(const Clock& context, Index index) {
  context_ = context;
  if (!unsettled_.unproposed()) return;
  if (context.covers(services_.keyspace.applied())) {
    unsettled_.proposed(index, false);
  } else if (context.covers(old_applied_)) {
    unsettled_.proposed(index, true);
  }
}

Result<> GroupMember::write(const Record& record) {
  Result<> done = writers_.write(record);
  rejoin_pending();
  return done;
}

void GroupMember::join_writers() {
  writers_.join();
  rejoin_pending();
}

// What is pending on the keys of records that were joined lies over something else now.
void GroupMember::rejoin_pending() {
  if (!pending_.stale()) return;
  pending_.rejoin([this](absl::FunctionRef<void(const Record&)> join) {
    const consensus::Log& entries = group().log();
    Record pending;
    for (Index index = services_.keyspace.applied()[log_] + 1; index <= entries.last(); ++index) {
      Decoder in(entries.entry(index).record);
      CHECK(decode_record_into(log_, in, pending), "a record of log R can be read");
      retired_writers_.complete(pending.context);
      join(pending);
    }
  });
}

void GroupMember::note_joined(const Record& record) {
  if (record.dot.log == writers_.identity().log) {
    services_.clock.advance_to(record.hlc);
  } else {
    observe(record.hlc);
  }
  if (group().leads()) {
    unsettled_.add(record);
    pending_.note_joined(record);
  }
  if (services_.joined) services_.joined(record);
}

Result<> GroupMember::settle(Time now) {
  return unsettled_.unproposed() ? propose(blank_record(next_number()), now) : Result<>();
}

// What nobody at STRONG has asked for settles by itself. Not before a majority holds it: log R would wait for that.
void GroupMember::settle_in_time(Time now) {
  constexpr Time kInterval = 100 * consensus::kMillisecond;
  if (writers_.pace_catch_up(serves()) && settle(now)) return;
  if (!unsettled_.unproposed() || now < next_settling_ || !serves()) return;
  next_settling_ = now + kInterval;
  if (unsettled_.any_old()) {
    const bool held = group().configuration().has_majority([this](consensus::PeerId peer) {
      return peer == group().self() || writers_.held_by(node_of(peer)).covers(old_applied_);
    });
    if (!held) return;
    Record record = blank_record(next_number());
    record.context = next_context();
    record.context.merge(old_applied_);
    if (!propose(record, now)) return;
  }
  unsettled_.age();
  old_applied_ = services_.keyspace.applied();
  old_applied_.set(log_, 0);
}

// ---- writers

// Of the other nodes that hold the shard, or are to.
std::vector<std::string> GroupMember::others() const {
  std::vector<std::string> nodes;
  const std::string_view own = node_of(group().self());
  for (const consensus::Member& member : group().configuration().members()) {
    if (member.node != own && std::find(nodes.begin(), nodes.end(), member.node) == nodes.end())
      nodes.push_back(member.node);
  }
  return nodes;
}

Result<> GroupMember::receive_writers(std::string_view node, std::span<const std::string_view> words, Time now) {
  const Result<bool> taken = writers_.receive(node, words, node == leader());
  if (!taken) return taken.error();
  if (!*taken) return {};
  if (!services_.keyspace.rebuilding()) join_writers();
  group().gate_opened(now);
  return {};
}

// A new leader's first record settles all that it has applied, and commits only when a majority holds that.
bool GroupMember::ready_to_lead(consensus::PeerId peer) const {
  return !(peer == group().self() ? writers_.has_own_backlog() : writers_.has_backlog(node_of(peer)));
}

void GroupMember::retire_writers(Time now) {
  if (!serves() || group().configuration().joint()) return;
  const std::optional<Dot> end = writers_.find_end(now);
  if (!end) return;
  if (protocol_version_ >= kQuorumProtocol && !retired_writers_.contains(kFoldedLog)) {
    Record enables_folding = blank_record(next_number());
    enables_folding.retires = Dot{kFoldedLog, 0};
    if (!propose(enables_folding, now)) return;
  }
  Record record = blank_record(next_number());
  record.retires = end;
  if (propose(record, now)) log_info("shard " + std::to_string(shard_) + ": a writer that is gone is retired");
}

void GroupMember::note_retired(const Dot& end, Index index) {
  CHECK(services_.keyspace.applied()[end.log] <= end.number, "a retired writer's log goes on");
  retired_writers_.add(end, index);
  // Entries behind it that this leader has inherited need not have named it.
  retired_writers_.complete(context_, index);
  services_.keyspace.compact_clocks(retired_writers_);
}

}  // namespace capstan
