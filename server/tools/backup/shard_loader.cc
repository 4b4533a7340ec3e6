#include "server/tools/backup/shard_loader.h"

#include <map>
#include <random>

#include "server/tools/backup/interrupt.h"

namespace capstan::backup {
namespace {

using ConflictingElements = std::map<std::pair<ElementKind, std::string_view>, ElementImage>;
using ConflictingKeys = std::map<std::pair<Database, std::string_view>, ConflictingElements>;

// The elements that have several siblings after all the changes.
ConflictingKeys final_conflicts(std::string_view changes) {
  ConflictingKeys keys;
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    const std::pair name(change.database, change.key);
    if (change.type == Change::Type::kClear)
      std::erase_if(keys, [&](const auto& key) { return key.first.first == change.database; });
    if (change.type == Change::Type::kReplace) keys.erase(name);
    Decoder body(change.body);
    for (ElementImage element; change.has_elements() && element.decode(body);) {
      if (element.siblings.size() > 1) {
        keys[name][{element.kind, element.id}] = element;
      } else if (const auto key = keys.find(name); key != keys.end()) {
        key->second.erase({element.kind, element.id});
      }
    }
  }
  return keys;
}

// Siblings need a dot each, and so a record each: one batch adds all second siblings, the next all third ones.
std::vector<std::string> sibling_batches(std::string_view changes) {
  std::vector<std::string> batches;
  for (const auto& [name, elements] : final_conflicts(changes)) {
    for (const auto& [id, element] : elements) {
      batches.resize(std::max(batches.size(), element.siblings.size() - 1));
      for (size_t i = 1; i < element.siblings.size(); ++i) {
        std::string body;
        ElementImage{element.kind, element.id, {element.siblings[i]}}.encode(body);
        Change{Change::Type::kAddSibling, name.first, name.second, kNeverExpires, body}.encode(batches[i - 1]);
      }
    }
  }
  return batches;
}

}  // namespace

std::vector<Overlap> overlaps(const ShardMap& source, const ShardMap& target) {
  std::vector<Overlap> found;
  for (Slot first = 0; first < kSlots; first = found.back().slots.end) {
    const ShardId from = source.shard_of(first);
    const ShardId to = target.shard_of(first);
    found.push_back({from, to, {first, std::min(source.first_slot(from + 1), target.first_slot(to + 1))}});
  }
  return found;
}

ShardLoader::ShardLoader(FeedClient& target, ShardId shard, const TargetState& current, TargetState::Role role,
                         bool replace)
    : target_(target),
      shard_(shard),
      slots_(SlotRange::of(target.map(), shard)),
      state_{.role = role, .loading = true} {
  if (role == TargetState::Role::kStandby && current.role == role) state_ = current;
  std::random_device random;
  state_.loader = uint64_t{random()} << 32 | random() | 1;
  target_.call("ATTACH", shard_, {to_bytes(current), to_bytes(state_), replace ? "1" : "0"});
}

void ShardLoader::add(std::string_view changes, SlotRange slots) {
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    if (holds_code(change.database)) {
      // All source shards have the same code, so one of them is followed.
      if (slots.first == slots_.first) change.encode(queued_);
    } else if (change.type == Change::Type::kClear && slots != slots_) {
      erase(change.database, slots);
    } else if (change.affects(slots)) {
      change.encode(queued_);
    }
  }
  if (!in.ok()) throw std::runtime_error("the change feed is malformed");
}

void ShardLoader::clear(SlotRange slots) {
  std::string changes;
  for (Database database = 0; database < kDatabases; ++database) {
    if (is_backed_up(database)) Change{Change::Type::kClear, database}.encode(changes);
  }
  add(changes, slots);
}

// Clearing a part of a shard takes many records, so clients get LOADING meanwhile.
void ShardLoader::erase(Database database, SlotRange slots) {
  if (!state_.loading || !queued_.empty()) {
    state_.loading = true;
    commit(true, state_.source_time_ms, state_.cursors);
  }
  std::string position = "0";
  do {
    throw_if_interrupted();
    ++state_.serial;
    position = target_.call(
        "ERASE", shard_,
        {to_bytes(state_), std::to_string(database), position, std::to_string(slots.first), std::to_string(slots.end)});
  } while (position != "0");
}

void ShardLoader::commit(bool loading, int64_t source_time_ms, const std::string& cursors) {
  std::vector<std::string> batches = sibling_batches(queued_);
  batches.insert(batches.begin(), std::exchange(queued_, {}));
  for (size_t i = 0; i + 1 < batches.size(); ++i) send(batches[i]);
  state_.loading = loading;
  state_.source_time_ms = source_time_ms;
  state_.cursors = cursors;
  send(batches.back());
}

void ShardLoader::send(std::string_view changes) {
  constexpr size_t kArgumentBytes = 1 << 20;  // the lowest proto-max-bulk-len
  ++state_.serial;
  std::vector<std::string> arguments{to_bytes(state_)};
  for (size_t at = 0; at < changes.size(); at += kArgumentBytes)
    arguments.emplace_back(changes.substr(at, kArgumentBytes));
  target_.call("APPLY", shard_, std::move(arguments));
}

}  // namespace capstan::backup
