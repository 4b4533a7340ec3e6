// XDELEX and XACKDEL, which delete entries with regard to the groups that refer to them.
#include <absl/container/btree_map.h>

#include "server/commands/data/streams/stream_arguments.h"

namespace capstan {
namespace {

struct DeleteOptions {
  std::optional<References> references;
  std::span<const std::string_view> ids;
};

bool parse_delete_options(Call& call, size_t first, DeleteOptions& options) {
  for (size_t i = first; i < call.args.size(); ++i) {
    if (i + 1 < call.args.size() && same_word(call.args[i], "ids")) {
      const int64_t count = resp::parse_integer(call.args[++i]).value_or(0);
      if (count < 1) return reject_arguments(call, "ERR Number of IDs must be a positive integer");
      if (std::cmp_greater_equal(count, call.args.size() - i))
        return reject_arguments(call, "ERR The `numids` parameter must match the number of arguments");
      options.ids = call.args.subspan(i + 1, static_cast<size_t>(count));
      i += options.ids.size();
    } else if (options.references || !(options.references = parse_references(call.args[i]))) {
      return reject_arguments(call, "ERR syntax error");
    }
  }
  return !options.ids.empty() || reject_arguments(call, "ERR IDS option is required");
}

// The numbers are replied.
enum class Deletion : int8_t { kNotFound = -1, kDeleted = 1, kStillReferenced = 2 };

class EntryDeleter {
 public:
  // `acknowledging`: the group of XACKDEL, or nullptr.
  EntryDeleter(Stream& stream, References references, ConsumerGroup* acknowledging)
      : stream_(stream), references_(references), acknowledging_(acknowledging) {
    if (references != References::kKeep) groups_ = ConsumerGroup::all(stream);
  }

  // Reads do not see the uncommitted changes, so a repeated ID is answered from its first result.
  Deletion remove(StreamId id) {
    const auto [earlier, is_new] = results_.try_emplace(id);
    if (is_new) return earlier->second = remove_once(id);
    const bool stays = acknowledging_ == nullptr && earlier->second == Deletion::kStillReferenced;
    return stays ? Deletion::kStillReferenced : Deletion::kNotFound;
  }

  void commit() { erased_ ? commit_and_notify(stream_, "xdel") : stream_.commit(); }

 private:
  Deletion remove_once(StreamId id) {
    if (acknowledging_ != nullptr) {
      const std::optional<PendingEntry> pending = acknowledging_->find_pending(id);
      if (!pending) return Deletion::kNotFound;
      acknowledging_->remove_pending(*pending);
    }
    for (ConsumerGroup& group : groups_) {
      const bool acknowledged = acknowledging_ != nullptr && group.name() == acknowledging_->name();
      const std::optional<PendingEntry> pending = acknowledged ? std::nullopt : group.find_pending(id);
      if (references_ == References::kDelete) {
        if (pending) group.remove_pending(*pending);
      } else if (pending || id > group.position().last_delivered || group.marked_count({id, id}) > 0) {
        return Deletion::kStillReferenced;
      }
    }
    if (!stream_.find(id)) return acknowledging_ != nullptr ? Deletion::kDeleted : Deletion::kNotFound;
    stream_.erase(id);
    ConsumerGroup::unmark_undelivered(stream_, {id, id});
    erased_ = true;
    return Deletion::kDeleted;
  }

  Stream& stream_;
  const References references_;
  ConsumerGroup* const acknowledging_;
  std::vector<ConsumerGroup> groups_;  // empty for KEEPREF
  absl::btree_map<StreamId, Deletion> results_;
  bool erased_ = false;
};

template <bool acknowledges>
Outcome delete_entries(Call& call, Stream& stream) {
  if (acknowledges) call.eval().keys().notify_if_missing(stream.elements().key());
  DeleteOptions options;
  if (!parse_delete_options(call, acknowledges ? 3 : 2, options)) return Outcome::kDone;
  const References references = options.references.value_or(References::kKeep);
  if (!(acknowledges ? require_strong(call) : require_level_for(call, references))) return Outcome::kDone;
  std::optional<ConsumerGroup> group = acknowledges ? ConsumerGroup::find(stream, call.args[2]) : std::nullopt;
  if (!stream.exists() || (acknowledges && !group)) {
    call.reply().array(options.ids.size());
    for (size_t i = 0; i < options.ids.size(); ++i) call.reply().integer(static_cast<int64_t>(Deletion::kNotFound));
    return Outcome::kDone;
  }
  const std::optional<std::vector<StreamId>> ids = stream_id_arguments(call, options.ids);
  if (!ids) return Outcome::kDone;
  EntryDeleter deleter(stream, references, group ? &*group : nullptr);
  call.reply().array(ids->size());
  for (const StreamId id : *ids) call.reply().integer(static_cast<int64_t>(deleter.remove(id)));
  deleter.commit();
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {.keys = {1, 1, 1},
                                       .scope = Scope::kShard,
                                       .categories = "stream",
                                       .group = "stream",
                                       .complexity = "O(log N) per ID, and per group with DELREF or ACKED",
                                       .elements = ElementKind::kEntry};

constexpr CommandSpec kCommands[] = {
    {.name = "xackdel",
     .arity = -6,
     .flags = kWrite | kFast,
     .run = on_stream<delete_entries<true>>,
     .key_use = "RW UPDATE DELETE",
     .since = "8.2.0",
     .summary = "Acknowledges pending entries and deletes them",
     .syntax = "<key:key> <group:string> [KEEPREF|DELREF|ACKED] IDS <numids:integer> <id:string>…"},
    {.name = "xdelex",
     .arity = -5,
     .flags = kWrite | kFast,
     .traits = kRemovesData,
     .run = on_stream<delete_entries<false>>,
     .key_use = "RW DELETE",
     .since = "8.2.0",
     .summary = "Deletes entries, with a choice of what happens to pending ones",
     .syntax = "<key:key> [KEEPREF|DELREF|ACKED] IDS <numids:integer> <id:string>…"},
};

}  // namespace

CommandFamily stream_delete_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
