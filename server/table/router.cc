#include "server/table/router.h"

#include <algorithm>
#include <string>

#include "base/digits.h"
#include "base/text.h"
#include "server/table/gather.h"
#include "server/table/key_positions.h"

namespace capstan {

Result<Router::Route> Router::route(const CommandSpec& spec, Words words, Reach reach) const {
  if (const std::optional<ShardId> shard = only_shard(spec, words)) return Route{*shard};
  // Each shard checks only its own part, so all parts but the incomplete one would run.
  if (spec.scope == Scope::kSplit &&
      (words.size() - static_cast<size_t>(spec.keys.first)) % static_cast<size_t>(spec.keys.step) != 0)
    return Error{ErrorCode::kInvalid, wrong_arity(spec)};
  const bool is_strong = reach == Reach::kStrong || reach == Reach::kOnce;
  const bool locks_keyspace = spec.is(kSpansKeyspace) && ((spec.flags & kWrite) != 0 || reach == Reach::kOnce);
  const bool is_atomic = is_strong ? locks_keyspace : reach == Reach::kWeak && spec.is(kSwapsDatabases);
  if (spec.scope == Scope::kEveryShard && !is_atomic) return Route{0, to_every_shard(spec, words)};
  if (spec.scope == Scope::kSplit && !is_strong) return Route{0, split(spec, words)};
  TransactionRoute transaction(*this);
  transaction.add(spec, words);
  return transaction.route(reach);
}

std::optional<ShardId> Router::shard_named_by(std::string_view key) {
  if (!key.starts_with('#')) return std::nullopt;
  return parse_decimal<ShardId>(key.substr(1));
}

bool Router::patterns_stay(Words words) const {
  bool stay = true;
  for_each_sort_prefix(words, [&](std::string_view prefix) { stay &= prefix_stays_with(words[1], prefix); });
  return stay;
}

std::unique_ptr<Gather> Router::gather_for(const CommandSpec& spec, const std::vector<Part>& parts,
                                           uint64_t random) const {
  auto gather = std::make_unique<Gather>(spec.join, parts.size(), random);
  for (uint32_t i = 0; i < parts.size(); ++i) gather->set_keys(i, parts[i].keys);
  if (spec.join == Join::kCursor) gather->set_cursor(table_.slots_of(parts[0].shard));
  return gather;
}

std::optional<ShardId> Router::only_shard_of_many(const CommandSpec& spec, Words words, ShardId without_keys) const {
  if (spec.scope == Scope::kEveryShard) return std::nullopt;
  if ((spec.flags & kChangeFeed) != 0 && spec.keys.first != 0) {
    const std::optional<ShardId> named = shard_named_by(words[static_cast<size_t>(spec.keys.first)]);
    if (named) return table_.is_open(*named) ? *named : 0;  // shard 0 rejects an unknown id
  }
  std::optional<ShardId> first;
  bool several = false;
  for_each_key(spec, words, [&](size_t key) {
    if (several) return;
    const ShardId shard = table_.shard_of(slot_of(words[key]));
    if (!first) first = shard;
    several |= shard != *first;
  });
  if (several) return std::nullopt;
  return first.value_or(without_keys);
}

std::vector<Part> Router::split(const CommandSpec& spec, Words words) const {
  std::vector<Part> parts;
  uint32_t number = 0;
  for_each_key(spec, words, [&](size_t key) {
    const ShardId shard = shard_of(words[key]);
    auto part = std::find_if(parts.begin(), parts.end(), [shard](const Part& each) { return each.shard == shard; });
    if (part == parts.end())
      part = parts.insert(parts.end(), Part{shard, {words.begin(), words.begin() + spec.keys.first}, {}});
    // The arguments up to the next key belong to this one, like MSET's value.
    const Words own = words.subspan(key, std::min(static_cast<size_t>(spec.keys.step), words.size() - key));
    part->arguments.insert(part->arguments.end(), own.begin(), own.end());
    part->keys.push_back(number++);
  });
  // Every part gets the arguments behind the keys, like JSON.MGET's path.
  const Words trailing = words.last(spec.keys.last < 0 ? static_cast<size_t>(-1 - spec.keys.last) : 0);
  for (Part& part : parts) part.arguments.insert(part.arguments.end(), trailing.begin(), trailing.end());
  return parts;
}

std::vector<Part> Router::to_every_shard(const CommandSpec& spec, Words words) const {
  const std::vector<std::string_view> arguments(words.begin(), words.end());
  if (spec.join == Join::kCursor) {
    const std::optional<Slot> slot = slot_of_cursor(words[spec.container != nullptr ? 2 : 1]);
    return {Part{slot ? table_.shard_of(*slot) : 0, arguments, {}}};  // shard 0 rejects an invalid cursor
  }
  std::vector<Part> parts;
  parts.reserve(table_.size());
  for (const SlotTable::Range& range : table_.ranges()) parts.push_back({range.shard, arguments, {}});
  return parts;
}

void Router::TransactionRoute::add(const CommandSpec& spec, Words words) {
  if (spec.scope == Scope::kConnection) return;
  const Use use = (spec.flags & kWrite) != 0 ? Use::kWritten : Use::kRead;
  needs_locks_ |= spec.is(kSwapsDatabases);
  if (router_.table_.size() == 1) return add_shard(0, use);
  bool has_keys = false;
  for_each_key(spec, words, [&](size_t key) {
    add_shard(router_.shard_of(words[key]), use);
    has_keys = true;
  });
  if (!has_keys) add_shard(0, use);
  several_ |= spec.scope == Scope::kEveryShard;
  needs_locks_ |= spec.is(kReadsPatterns) && !router_.patterns_stay(words);
}

void Router::TransactionRoute::add_shard(ShardId shard, Use use) {
  several_ |= home_ && home_->second != shard;
  if (!home_ || std::pair(use, shard) < *home_) home_ = {use, shard};
}

// SORT itself refuses a pattern that it may not follow.
Result<Router::Route> Router::TransactionRoute::route(Reach reach) const {
  const ShardId home = home_ ? home_->second : 0;
  if (reach != Reach::kOneShard) return Route{home, {}, several_ || needs_locks_};
  if (several_) return Error{ErrorCode::kInvalid, std::string(kCrossSlotError)};
  return Route{home};
}

bool Router::stays_in(ShardId shard, const CommandSpec& spec, Words words) const {
  return table_.size() == 1 || spec.scope == Scope::kConnection || only_shard_of_many(spec, words, shard) == shard;
}

bool Router::prefix_stays_with(std::string_view key, std::string_view prefix) const {
  const bool has_tag = hash_tag(prefix).size() < prefix.size();
  return table_.size() == 1 || (has_tag && shard_of(prefix) == shard_of(key));
}

std::optional<Router::Location> Router::locate_first_key(const CommandSpec& spec, Words words) const {
  std::optional<Location> first;
  for_each_key(spec, words, [&](size_t key) {
    if (first) return;
    const Slot slot = slot_of(words[key]);
    first = Location{slot, table_.shard_of(slot)};
  });
  return first;
}

void Router::narrow(const CommandSpec& spec, std::vector<Part>& parts, absl::FunctionRef<bool(ShardId)> keeps) const {
  if (spec.join == Join::kCursor) {
    // The cursor need not change: it lies before all keys of the shards with later slots.
    std::optional<ShardId> shard = parts.front().shard;
    while (shard && !keeps(*shard)) shard = table_.shard_after(*shard);
    if (shard) parts.front().shard = *shard;
  }
  std::erase_if(parts, [keeps](const Part& part) { return !keeps(part.shard); });
}

void Router::reply_without_shards(const CommandSpec& spec, resp::Writer writer) {
  if ((spec.flags & kWrite) != 0) return writer.error("READONLY You can't write against a read only replica.");
  if (spec.join == Join::kSum) return writer.integer(0);
  if (spec.join == Join::kPick) return writer.null();
  if (spec.join == Join::kCursor) {
    writer.array(2);
    writer.bulk("0");
  }
  writer.array(0);
}

}  // namespace capstan
