#include "tools/backup/shard_loader.h"

#include <random>

#include "formats/feed/database_marks.h"
#include "formats/feed/load_marks.h"
#include "formats/feed/part_marks.h"
#include "formats/feed/transfer_marks.h"
#include "tools/backup/interrupt.h"
#include "tools/backup/load_batches.h"

namespace capstan::backup {

std::vector<Overlap> overlaps(const SlotTable& source, const SlotTable& target) {
  std::vector<Overlap> found;
  for (Slot first = 0; first < kSlots; first = found.back().slots.end) {
    const ShardId from = source.shard_of(first);
    const ShardId to = target.shard_of(first);
    found.push_back({from, to, {first, std::min(source.slots_of(from).end, target.slots_of(to).end)}});
  }
  return found;
}

uint64_t random_identity() {
  std::random_device random;
  return (uint64_t{random()} << 32 | random()) >> 1 | 1;
}

StandbyStatus standby_step(FeedClient& target, ShardId shard, const char* step) {
  const auto status = from_bytes<StandbyStatus>(target.call("STANDBY", shard, {step, "0"}));
  if (!status) throw std::runtime_error("cannot read the standby's reply: use the capstan-admin of its version");
  return *status;
}

ShardLoader::ShardLoader(FeedClient& target, ShardId shard, const TargetState& current, TargetState::Role role,
                         bool replace)
    : target_(target),
      shard_(shard),
      slots_(target.slot_table().slots_of(shard)),
      state_{.role = role, .loading = true} {
  if (role == TargetState::Role::kStandby && current.role == role) state_ = current;
  state_.loader = random_identity();
  target_.call("ATTACH", shard_, {to_bytes(current), to_bytes(state_), replace ? "1" : "0"});
}

std::vector<ShardLoader> attach_loaders(FeedClient& target, const std::function<ShardLoader(ShardId)>& attach) {
  std::vector<ShardLoader> loaders;
  target.with_current_table([&] {
    loaders.clear();
    for (const SlotTable::Range& range : target.slot_table().ranges()) loaders.push_back(attach(range.shard));
    for (const ShardLoader& loader : loaders) target.require_table(target.slot_table(), loader.shard());
  });
  return loaders;
}

void ShardLoader::add(std::string_view changes, SlotRange slots) {
  Erasure erasure{0, slots};  // of consecutive clears
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    // Marks describe the source's feed. The target makes its own.
    if (is_mark(change, kStartOfLoad) || is_mark(change, kEndOfLoad) || is_part_mark(change) ||
        is_transfer_mark(change) || is_database_mark(change))
      continue;
    if (holds_code(change.database)) {
      // All source shards have the same code, so one of them is followed.
      if (slots.first == slots_.first) change.encode(queued_);
    } else if (change.type == Change::Type::kClear && slots != slots_) {
      erasure.databases |= 1u << change.database;
    } else if (change.affects(slots)) {
      erase(std::exchange(erasure, {0, slots}));
      change.encode(queued_);
    }
  }
  if (!in.ok()) throw std::runtime_error("the change feed is malformed");
  erase(erasure);
}

void ShardLoader::clear(SlotRange slots) {
  std::string changes;
  for (Database database = 0; database < kDatabases; ++database) {
    if (is_backed_up(database)) Change{Change::Type::kClear, database}.encode(changes);
  }
  add(changes, slots);
}

// Clearing a part of a shard takes many records. Unless they are staged, clients get LOADING meanwhile.
void ShardLoader::erase(const Erasure& erasure) {
  if (erasure.databases == 0) return;
  if (is_staging()) {
    stage_queue();
    return send_staged({.copy = copy_, .erasure = erasure}, state_, {});
  }
  if (!state_.loading || !queued_.empty()) {
    state_.loading = true;
    commit(true, state_.source_time_ms, state_.cursors);
  }
  for (Database database = 0; database < kDatabases; ++database) {
    if (!erasure.contains(database)) continue;
    std::string position = "0";
    do {
      throw_if_interrupted();
      ++state_.serial;
      position = target_.call("ERASE", shard_,
                              {to_bytes(state_), std::to_string(database), position,
                               std::to_string(erasure.slots.first), std::to_string(erasure.slots.end)});
    } while (position != "0");
  }
}

std::vector<std::string> ShardLoader::take_batches() {
  const bool is_hidden = is_staging() || state_.loading;
  return load_batches(std::exchange(queued_, {}), is_hidden ? kMaxBatchCost : kMaxVisibleBatchCost);
}

void ShardLoader::commit(bool loading, int64_t source_time_ms, const std::string& cursors) {
  const std::vector<std::string> batches = take_batches();
  TargetState next = state_;
  next.loading = loading;
  next.source_time_ms = source_time_ms;
  next.cursors = cursors;
  if (batches.size() > 1 && state_.role == TargetState::Role::kStandby && !state_.loading && !loading)
    return install_alone(batches, next);
  for (size_t i = 0; i + 1 < batches.size(); ++i) send("APPLY", state_, {}, batches[i]);
  send("APPLY", next, {}, batches.back());
  next.serial = state_.serial;
  state_ = next;
}

// --- staged copies

// Neither a client nor a promotion may see a part of a value, or a value without its siblings.
void ShardLoader::install_alone(const std::vector<std::string>& batches, const TargetState& next) {
  const uint64_t copy = random_identity();
  for (size_t i = 0; i + 1 < batches.size(); ++i) send_staged({.copy = copy}, state_, batches[i]);
  send_staged({.copy = copy, .phase = StagedCopy::Phase::kInstallingAlone}, next, batches.back());
  StandbyStatus status;
  do {
    status = standby_step(target_, shard_, "install");
  } while (status.state.copy.phase == StagedCopy::Phase::kInstallingAlone);
  if (status.target.loader == state_.loader && (status.target.serial != state_.serial || status.target.loading))
    throw std::runtime_error("the target has lost writes that it had acknowledged; run the command again");
  state_.source_time_ms = next.source_time_ms;
  state_.cursors = next.cursors;
}

void ShardLoader::reset(uint64_t copy) {
  queued_.clear();
  copy_ = copy;
}

void ShardLoader::adopt(const TargetState& stored) {
  reset(0);
  state_ = stored;
}

void ShardLoader::stage_queue() {
  if (!queued_.empty()) stage({}, 0, "");
}

void ShardLoader::stage(StagedBatch last, int64_t source_time_ms, const std::string& cursors) {
  const std::vector<std::string> batches = take_batches();
  for (size_t i = 0; i + 1 < batches.size(); ++i) send_staged({.copy = copy_}, state_, batches[i]);
  TargetState next = state_;
  next.source_time_ms = source_time_ms;
  next.cursors = cursors;
  last.copy = copy_;
  send_staged(last, next, batches.back());
}

void ShardLoader::send_staged(const StagedBatch& batch, const TargetState& state, std::string_view changes) {
  send("STAGE", state, {to_bytes(batch)}, changes);
}

void ShardLoader::send(const char* subcommand, TargetState state, std::vector<std::string> arguments,
                       std::string_view changes) {
  constexpr size_t kArgumentBytes = 1 << 20;  // the lowest proto-max-bulk-len
  state.serial = ++state_.serial;
  arguments.insert(arguments.begin(), to_bytes(state));
  for (size_t at = 0; at < changes.size(); at += kArgumentBytes)
    arguments.emplace_back(changes.substr(at, kArgumentBytes));
  try {
    target_.call(subcommand, shard_, std::move(arguments));
  } catch (const ReplyError& error) {
    if (error.is_too_large()) --state_.serial;
    throw;
  }
}

}  // namespace capstan::backup
