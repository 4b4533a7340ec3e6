#include "server/commands/admin/key_sizes.h"

#include <algorithm>

#include "server/commands/admin/cluster/map_replies.h"
#include "server/commands/data/bloom/filter_summary.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/scan_options.h"
#include "server/commands/data/common/slicing.h"
#include "server/commands/data/streams/stream.h"
#include "server/shard/eviction/key_catalog.h"

namespace capstan {
namespace {

// The size of a key as a transaction or a pending record has left it. Precondition: it exists.
uint64_t unapplied_size(Evaluation& evaluation, const KeyRef& key) {
  constexpr uint64_t kRowOverheadBytes = 48;
  const ElementKind kind = evaluation.keys().kind(key).value();
  uint64_t bytes = 0;
  if (kind == ElementKind::kString) {
    evaluation.strings().size(key, bytes);
  } else {
    evaluation.collections().for_each(
        key, [&](const Element& element) { bytes += lmdb_store::element_size(kind, element.id, element.value); });
  }
  return kRowOverheadBytes + key.name.size() + bytes;
}

uint64_t key_length(Evaluation& evaluation, const KeyRef& key, ElementKind kind) {
  if (kind == ElementKind::kEntry) return Stream(evaluation, key).length();
  if (kind == ElementKind::kBloom) return bloom_item_count(evaluation, key);
  // A member has two elements, and an object two more.
  if (kind == ElementKind::kJson) {
    const uint64_t edits = evaluation.document(key).edit_count();
    return (std::max(evaluation.collections().find(key, kind).size, edits + 1) - edits - 1) / 2;
  }
  if (kind != ElementKind::kString) return evaluation.collections().find(key, kind).size;
  uint64_t length = 0;
  evaluation.strings().size(key, length);
  return length;
}

// One step of CAPSTAN BIGKEYS, a slice per loop iteration.
class LargeKeyScan final : public CommandState {
 public:
  LargeKeyScan(uint64_t cursor, uint64_t count) : cursor_(cursor), remaining_(count) {}

  // Returns kDone when the reply can be written.
  Outcome advance(Call& call) {
    constexpr uint64_t kKeysPerSlice = 256;
    DatabaseOperations& operations = call.eval().databases();
    if (unmeasured_.empty()) {
      const uint64_t positions = std::min(remaining_, kKeysPerSlice);
      const auto request = [&] { return operations.read_ahead(call.database, cursor_, positions); };
      if (call.state != nullptr && read_ahead_.must_wait(request)) return Outcome::kFetch;
      std::vector<Scanned> found;
      operations.scan(call.database, cursor_, positions, found);
      for (const Scanned& each : found) unmeasured_.emplace_back(each.key);
      remaining_ = cursor_ == 0 ? 0 : remaining_ - positions;
    }
    call.eval().rows().read_at_once(true);  // they are in the page cache now
    uint64_t budget = measuring_budget(call);
    while (!unmeasured_.empty() && measure(call, unmeasured_.back(), budget)) unmeasured_.pop_back();
    call.eval().rows().read_at_once(call.state == nullptr);
    return unmeasured_.empty() && remaining_ == 0 ? Outcome::kDone : Outcome::kAgain;
  }

  void write(resp::Writer& writer) const {
    writer.array(2);
    writer.bulk(std::to_string(cursor_));
    writer.array(largest_.size());
    for (const LargeKey& key : largest_) {
      writer.map(4);
      write_entry(writer, "key", key.name);
      write_entry(writer, "type", kind_name(key.kind));
      write_entry(writer, "bytes", key.bytes);
      write_entry(writer, "length", key.length);
    }
  }

 private:
  static constexpr size_t kMostListed = 20;
  struct LargeKey {
    std::string name;
    ElementKind kind;
    uint64_t bytes;
    uint64_t length;
  };

  // Returns false if the key needs another slice.
  bool measure(Call& call, const std::string& name, uint64_t& budget) {
    Evaluation& evaluation = call.eval();
    const KeyRef key(call.database, evaluation.keep(name));
    const std::optional<ElementKind> kind = evaluation.keys().kind(key);
    if (!kind) return true;
    const std::optional<uint64_t> bytes = key_memory(evaluation, key, *kind, budget);
    if (!bytes) return false;
    if (largest_.size() == kMostListed) {
      if (*bytes <= largest_.back().bytes) return true;
      largest_.pop_back();
    }
    largest_.insert(std::ranges::upper_bound(largest_, *bytes, std::greater(), &LargeKey::bytes),
                    {name, *kind, *bytes, key_length(evaluation, key, *kind)});
    return true;
  }

  uint64_t cursor_;
  uint64_t remaining_;  // positions
  SliceReadAhead read_ahead_;
  std::vector<std::string> unmeasured_;
  std::vector<LargeKey> largest_;  // the largest first
};

// The scan is no use of the keys: it counts for neither eviction nor statistics, and it leaves conflicts alone.
Outcome advance_unnoticed(Call& call, LargeKeyScan& scan) {
  Evaluation& evaluation = call.eval();
  evaluation.lookups().without_use();
  const Outcome outcome = scan.advance(call);
  evaluation.lookups().take();
  evaluation.conflicts().reset();
  return outcome;
}

}  // namespace

uint64_t measuring_budget(const Call& call) {
  constexpr uint64_t kSliceBytes = 256 << 10;
  return call.state != nullptr ? kSliceBytes : UINT64_MAX;
}

std::optional<uint64_t> key_memory(Evaluation& evaluation, const KeyRef& key, ElementKind kind, uint64_t& budget) {
  constexpr uint64_t kIndexBytes = 10;  // an entry of the row table at its usual load
  // A large collection counts without its unapplied changes, because they could be added only by reading all of it.
  const bool large =
      kind != ElementKind::kString && evaluation.collections().find(key, kind).size > lmdb_store::kMaxPacked;
  const bool applied = evaluation.keys().is_applied(key);
  const lmdb_store::TableRow* const row = evaluation.keyspace().rows().find(key.database, key.name, key.hash, true).row;
  const lmdb_store::KeySize size = row != nullptr && (applied || large)
                                       ? evaluation.keyspace().reader().size_of(*row, budget)
                                       : lmdb_store::KeySize{unapplied_size(evaluation, key)};
  return size.complete ? std::optional(size.bytes + kIndexBytes) : std::nullopt;
}

Outcome capstan_bigkeys(Call& call) {
  constexpr int64_t kDefaultPositions = 1000;
  const std::optional<uint64_t> cursor = parse_cursor(call.args[2]);
  if (!cursor || *cursor >> lmdb_store::kScanPositionBits != 0) return reply_error(call, "ERR invalid cursor");
  const bool has_count = call.args.size() == 5 && same_word(call.args[3], "count");
  const int64_t count = has_count ? resp::parse_integer(call.args[4]).value_or(0) : kDefaultPositions;
  if (count < 1 || (call.args.size() > 3 && !has_count)) return reply_syntax_error(call);
  std::unique_ptr<CommandState> unsliced;
  std::unique_ptr<CommandState>& state = call.state != nullptr ? *call.state : unsliced;
  if (!state) state = std::make_unique<LargeKeyScan>(*cursor, count);
  auto& scan = static_cast<LargeKeyScan&>(*state);
  Outcome outcome = advance_unnoticed(call, scan);
  while (outcome != Outcome::kDone && unsliced) outcome = advance_unnoticed(call, scan);
  if (outcome == Outcome::kDone) scan.write(call.reply());
  return outcome;
}

}  // namespace capstan
