// Arguments and preconditions that stream commands share. Functions that take a Call reply the error themselves, and
// then return nullopt or false.
#pragma once

#include <vector>

#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/collection.h"
#include "server/commands/data/streams/consumer_group.h"

namespace capstan {

// Parses "ms-sequence" or "ms".
std::optional<StreamId> parse_stream_id(std::string_view text, uint64_t default_sequence = 0);
std::optional<StreamId> stream_id_argument(Call& call, std::string_view text, uint64_t default_sequence = 0);
// Also accepts "-" and "+".
std::optional<StreamId> stream_bound_argument(Call& call, std::string_view text, uint64_t default_sequence = 0);
// Also accepts "(id", which excludes the ID.
std::optional<StreamInterval> stream_interval_arguments(Call& call, std::string_view start, std::string_view end);
std::optional<std::vector<StreamId>> stream_id_arguments(Call& call, std::span<const std::string_view> texts);
// The IDs from args[first] on, ascending and each once.
std::optional<std::vector<StreamId>> stream_id_set_arguments(Call& call, size_t first);
// An integer that is raised to 0 if it is negative.
std::optional<uint64_t> stream_count_argument(Call& call, size_t index);
// An integer of at least `lowest`; `error` is for a lower one.
std::optional<int64_t> integer_at_least(Call& call, size_t index, int64_t lowest, std::string_view error);

// What removing an entry does about the groups' pending entries for it: KEEPREF, DELREF or ACKED.
enum class References : uint8_t { kKeep, kDelete, kOnlyAcknowledged };
std::optional<References> parse_references(std::string_view word);

// For parsers that return whether they succeeded.
inline bool reject_arguments(Call& call, std::string_view error) {
  reply_error(call, error);
  return false;
}

// Whether the write goes to the Raft log. `what` begins the error.
bool require_strong(Call& call, std::string_view what = "changing a consumer group");
// DELREF changes groups, and ACKED needs their current state.
bool require_level_for(Call& call, References references);

// Redis words NOGROUP in two ways: one for XGROUP and XINFO (key and group are args[2] and args[3]), one for the rest.
std::optional<ConsumerGroup> subcommand_group_argument(Call& call, Stream& stream);
std::optional<ConsumerGroup> group_argument(Call& call, Stream& stream, std::string_view name,
                                            std::string_view error_suffix = {});
// Finds or creates the consumer, as seen now. The caller saves it.
StreamConsumer active_consumer(Stream& stream, ConsumerGroup& group, std::string_view name);

// Commits the stream's changes, and announces them as a keyspace notification.
inline void commit_and_notify(Stream& stream, std::string_view event) {
  stream.commit();
  stream.elements().evaluation().notifier().notify(EventClass::kStream, event, stream.elements().key());
}

// The same for changes that may remove large ranges. See StreamElements::commit_in_slices().
inline Outcome commit_in_slices_and_notify(Call& call, Stream& stream, std::string_view event) {
  const Outcome outcome = stream.elements().commit_in_slices(call);
  if (outcome == Outcome::kDone) call.eval().notifier().notify(EventClass::kStream, event, stream.elements().key());
  return outcome;
}

// For a read or claim that gets nothing: the consumer exists afterwards, and counts as seen now. Returns true if that
// has changed the stream, which the caller then commits.
bool record_empty_poll(Stream& stream, ConsumerGroup& group, std::string_view name);
// Runs `function` on the stream args[index], which may be missing. Another type: WRONGTYPE.
template <Outcome (*function)(Call&, Stream&), size_t index = 1>
Outcome on_stream(Call& call) {
  Stream stream(call.eval(), call.key(index));
  return stream.lookup() == Lookup::kWrongType ? reply_wrong_type(call) : function(call, stream);
}

}  // namespace capstan
