// PFADD, PFCOUNT, PFMERGE: strings as HyperLogLogs (quorum/model/hyperloglog.h).
#include <absl/container/inlined_vector.h>

#include <span>
#include <string>
#include <vector>

#include "quorum/model/hyperloglog.h"
#include "server/commands/data/bitmaps/count_cache.h"
#include "server/commands/data/common/arguments.h"
#include "server/eval/version_editor.h"

namespace capstan {
namespace {

using hyperloglog::Registers;

Outcome reply_no_value(Call& call) {
  return reply_error(call, "WRONGTYPE Key is not a valid HyperLogLog string value.");
}
Outcome reply_malformed(Call& call) { return reply_error(call, "INVALIDOBJ Corrupted HLL object detected"); }

Outcome reply_changes(Call& call, const KeyRef& key, bool changes) {
  if (changes) call.eval().notifier().notify(EventClass::kString, "pfadd", key);
  call.reply().integer(changes ? 1 : 0);
  return Outcome::kDone;
}

using AddedPlaces = std::span<hyperloglog::Place>;

// Of a value that is no dense one, or missing. The whole value is written.
Outcome add_to_sparse(Call& call, const KeyRef& key, const StringRead& read, AddedPlaces places) {
  static const std::string kEmpty = hyperloglog::encode({}, true);
  const bool is_new = read.lookup == Lookup::kMissing;
  std::string value(is_new ? std::string_view(kEmpty) : read.value);
  const std::optional<bool> raised = hyperloglog::raise_sparse(value, places);
  if (!raised) return reply_malformed(call);
  const bool changes = is_new || *raised;
  if (changes) call.eval().version_editor().store_hyperloglog(key, call.eval().keep(value));
  return reply_changes(call, key, changes);
}

// In place where possible: a register costs the bytes that it lies in.
Outcome add_to_dense(Call& call, const KeyRef& key, std::string_view value, AddedPlaces places) {
  const std::vector<hyperloglog::Patch> patches = hyperloglog::raising_patches(value, places);
  if (patches.empty()) return reply_changes(call, key, false);
  VersionEditor& editor = call.eval().version_editor();
  if (editor.may_splice_registers(key)) {
    for (const auto& [offset, bytes] : patches) call.eval().strings().splice(key, offset, call.eval().keep(bytes));
  } else {
    std::string changed(value);
    for (const auto& [offset, bytes] : patches) changed.replace(offset, bytes.size(), bytes);
    editor.store_hyperloglog(key, call.eval().keep(changed));
  }
  return reply_changes(call, key, true);
}

Outcome pfadd(Call& call) {
  const KeyRef key = call.key(1);
  const StringRead read = call.eval().strings().get(key);
  if (read.lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const bool exists = read.lookup == Lookup::kFound;
  if (exists && !hyperloglog::is_value(read.value)) return reply_no_value(call);
  const size_t elements = call.args.size() - 2;
  call.eval().memory().expect(elements * sizeof(hyperloglog::Place));
  absl::InlinedVector<hyperloglog::Place, 16> places(elements);
  for (size_t i = 0; i < elements; ++i) places[i] = hyperloglog::place_of(call.args[2 + i]);
  if (exists && hyperloglog::is_dense(read.value)) return add_to_dense(call, key, read.value, AddedPlaces(places));
  return add_to_sparse(call, key, read, AddedPlaces(places));
}

// Raises the registers to those of all keys from `first` on. nullopt: done; else the outcome, which is replied.
std::optional<Outcome> merge_keys(Call& call, size_t first, Registers& registers, bool& any_dense) {
  for (size_t i = first; i < call.args.size(); ++i) {
    const StringRead read = call.eval().strings().get(call.key(i));
    if (read.lookup == Lookup::kWrongType) return reply_wrong_type(call);
    if (read.lookup == Lookup::kMissing) continue;
    if (!hyperloglog::is_value(read.value)) return reply_no_value(call);
    if (!hyperloglog::merge(read.value, registers)) return reply_malformed(call);
    any_dense = any_dense || hyperloglog::is_dense(read.value);
  }
  return std::nullopt;
}

Outcome count_one(Call& call, const KeyRef& key) {
  const StringRead read = call.eval().strings().get(key);
  if (read.lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const bool exists = read.lookup == Lookup::kFound;
  if (exists && !hyperloglog::is_value(read.value)) return reply_no_value(call);
  const std::optional<uint64_t> count = exists ? CountCache::of_this_thread().count(key.hash, read.value) : 0;
  if (!count) return reply_malformed(call);
  call.reply().integer(static_cast<int64_t>(*count));
  return Outcome::kDone;
}

Outcome pfcount(Call& call) {
  if (call.args.size() == 2) return count_one(call, call.key(1));
  Registers registers{};
  bool any_dense = false;
  if (const std::optional<Outcome> failed = merge_keys(call, 1, registers, any_dense)) return *failed;
  call.reply().integer(static_cast<int64_t>(hyperloglog::count(registers)));
  return Outcome::kDone;
}

Outcome pfmerge(Call& call) {
  Registers registers{};
  bool any_dense = false;
  if (const std::optional<Outcome> failed = merge_keys(call, 1, registers, any_dense)) return *failed;
  for (size_t i = 1; i < call.args.size(); ++i) call.eval().keys().notify_if_missing(call.key(i));
  const KeyRef key = call.key(1);
  call.eval().version_editor().store_hyperloglog(key, call.eval().keep(hyperloglog::encode(registers, !any_dense)));
  call.eval().notifier().notify(EventClass::kString, "pfadd", key);
  call.reply().ok();
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {.keys = {1, -1, 1},
                                       .scope = Scope::kShard,
                                       .categories = "hyperloglog",
                                       .group = "hyperloglog",
                                       .complexity = "O(N) for N keys"};

constexpr CommandSpec kCommands[] = {
    {.name = "pfadd",
     .arity = -2,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kBlindWrite,
     .keys = {1, 1, 1},
     .run = pfadd,
     .key_use = "RW INSERT",
     .since = "2.8.9",
     .complexity = "O(1) per element",
     .summary = "Adds elements to a HyperLogLog, and replies whether its estimate may have changed",
     .syntax = "<key:key> [<element:string>…]"},
    {.name = "pfcount",
     .arity = -2,
     .flags = kReadonly,
     .run = pfcount,
     .key_use = "RW ACCESS",
     .since = "2.8.9",
     .summary = "Estimates how many distinct elements were added to one of several HyperLogLogs",
     .syntax = "<key:key>…"},
    {.name = "pfmerge",
     .arity = -2,
     .flags = kWrite | kDenyOom,
     .run = pfmerge,
     .key_use = "RW ACCESS INSERT; RO ACCESS",
     .since = "2.8.9",
     .summary = "Makes a HyperLogLog the union of itself and others",
     .syntax = "<destkey:key> [<sourcekey:key>…]"},
};

}  // namespace

CommandFamily hyperloglog_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
