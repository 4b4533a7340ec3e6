#include "tools/backup/restore.h"

#include <algorithm>

#include "base/clock.h"
#include "formats/feed/database_marks.h"
#include "resp/glob.h"
#include "tools/backup/held_ttls.h"
#include "tools/backup/interrupt.h"
#include "tools/backup/restored_size.h"
#include "tools/backup/shard_loader.h"

namespace capstan::backup {
namespace {

// What an interrupted restore has loaded does not count as data.
void require_empty(FeedClient& target) {
  for (const ShardId shard : target.slot_table().ids()) {
    const FeedStatus status = target.status(shard);
    if (status.target.role == TargetState::Role::kStandby)
      throw std::runtime_error("the target is a standby; --replace ends that and deletes its data");
    if (status.target.role == TargetState::Role::kRestore && !status.target.cursors.empty())
      throw std::runtime_error("the target holds data from before an interrupted restore; --replace deletes it");
    if (status.target.role == TargetState::Role::kPrimary && (status.keys > 0 || status.has_functions))
      throw std::runtime_error("the target holds data; --replace deletes it");
  }
}

bool holds_data(FeedClient& target) {
  for (const ShardId shard : target.slot_table().ids()) {
    if (const FeedStatus status = target.status(shard); status.keys > 0 || status.has_functions) return true;
  }
  return false;
}

// The servers install a complete staged copy by themselves.
void wait_for_installation(FeedClient& target) {
  while (standby_step(target, 0, "status").state.copy.is_handed_over())
    interruptible_sleep(std::chrono::milliseconds(20));
}

void store_queue(ShardLoader& loader) { loader.is_staging() ? loader.stage_queue() : loader.commit(true); }

// Shard 0 comes last, because its record decides for all. The cursors show afterwards that this copy was installed.
void install_staged(FeedClient& target, std::vector<ShardLoader>& loaders, const std::string& cursors) {
  for (size_t i = loaders.size(); i-- > 0;)
    loaders[i].stage({.phase = i == 0 ? StagedCopy::Phase::kDecided : StagedCopy::Phase::kComplete}, 0, cursors);
  wait_for_installation(target);
  for (const ShardId shard : target.slot_table().ids()) {
    if (target.status(shard).target.cursors != cursors)
      throw std::runtime_error(
          "the target has lost writes that it had acknowledged, or another process has changed it");
  }
}

Progress restore_phase(const Progress& progress, const char* verb) {
  return [&progress, verb](double fraction, const std::string& what) { progress(fraction, verb + what); };
}

std::string describe_span(const FlushSpan& span) {
  return (span.is_restore ? "a restore or other load" : "a FLUSHALL or FLUSHDB") + std::string(" that began at ") +
         time_text(span.first_ms);
}

[[noreturn]] void refuse_time_inside(const FlushSpan& span, int64_t until_ms) {
  const bool ends = span.last_ms != FlushSpan::kUnfinished;
  throw std::runtime_error(time_text(until_ms) + " is inside " + describe_span(span) +
                           ", and would give only a part of the keys. Use --until " + time_text(span.first_ms) +
                           " for the state before it" +
                           (ends ? ", or " + time_text(span.last_ms + 1) + " for the state after it" : ""));
}

void add_warning(PreparedRestore& prepared, const std::string& sentence) {
  prepared.warning += (prepared.warning.empty() ? "" : " ") + sentence;
}

void add_warnings(const RestoreRequest& request, PreparedRestore& prepared) {
  if (prepared.time_ms < prepared.plan.until_ms && request.until != "latest") {
    add_warning(prepared, "The state is " + std::to_string(prepared.plan.until_ms - prepared.time_ms) +
                              " ms older than requested, so that it has no half of a transaction across shards.");
  }
  if (prepared.held_ttls > 0) {
    add_warning(prepared, std::to_string(prepared.held_ttls) +
                              " keys have TTLs that an unfinished import was holding, so they expire a week late. Run "
                              "`capstan-admin import --finish --force` to restore the TTLs.");
  }
}

// Returns the flush or restore that the plan ends in.
std::optional<FlushSpan> verify_and_measure(ObjectStore& store, bool needs_size, PreparedRestore& prepared,
                                            const Progress& progress, const ChangeSink& load = {}) {
  RestoredSize size(wall_ms());
  HeldTtls held;
  const auto measure = [&](SlotRange slots, int64_t time_ms, std::string_view changes) {
    if (load) load(slots, time_ms, changes);
    if (needs_size) size.add(slots, changes);
    held.add(slots, changes);
  };
  const Rehearsal rehearsal =
      rehearse(store, prepared.plan, restore_phase(progress, load ? "loading: " : "verifying: "), measure);
  prepared.size = size.finish();
  prepared.held_ttls = held.count();
  prepared.time_ms = std::max(rehearsal.until_ms, prepared.plan.backup.manifest.finished_ms);
  return rehearsal.inside;
}

ChangeSink sink_into(std::vector<ShardLoader>& loaders) {
  const size_t batch_bytes = std::min<size_t>(128 << 10, (32 << 20) / loaders.size());
  return [&loaders, batch_bytes](SlotRange slots, int64_t, std::string_view changes) {
    const auto is_below = [&](const ShardLoader& each) { return each.slots().end <= slots.first; };
    for (auto loader = std::ranges::partition_point(loaders, is_below); loader != loaders.end(); ++loader) {
      const SlotRange own = loader->slots();
      if (own.first >= slots.end) break;
      loader->add(changes, {std::max(own.first, slots.first), std::min(own.end, slots.end)});
      if (loader->queued_bytes() >= batch_bytes) store_queue(*loader);
    }
  };
}

ChangeSink only_selected(const RestoreRequest& request, ChangeSink sink) {
  if (request.patterns.empty()) return sink;
  return [&request, sink = std::move(sink)](SlotRange slots, int64_t time_ms, std::string_view changes) {
    std::string selected;
    Decoder in(changes);
    for (Change change; change.decode(in);) {
      if (change.database >= kUserDatabases || change.type == Change::Type::kClear || request.selects(change.key))
        change.encode(selected);
    }
    if (!in.ok()) throw std::runtime_error("the change feed is malformed");
    sink(slots, time_ms, selected);
  };
}

}  // namespace

bool RestoreRequest::selects(std::string_view key) const {
  return patterns.empty() ||
         std::ranges::any_of(patterns, [key](const auto& each) { return resp::glob_match(each, key); });
}

PreparedRestore prepare_restore(const Catalog& catalog, const RestoreRequest& request, FeedClient& target,
                                const Progress& progress) {
  PreparedRestore prepared{plan_recovery(catalog, request.id, request.until), ""};
  if (!request.replace) require_empty(target);
  if (request.may_read_once && !request.needs_size && prepared.plan.backup.error.empty()) {
    bool reads_once = false;
    target.with_current_table([&] {
      wait_for_installation(target);
      reads_once = !holds_data(target);
    });
    if (reads_once) return prepared;
  }
  while (const auto span = verify_and_measure(catalog.store(), request.needs_size, prepared, progress)) {
    if (prepared.plan.until_ms == 0) {
      prepared.warning = "Backup " + prepared.plan.backup.id + " ends inside " + describe_span(*span) +
                         ", and has only a part of the keys.";
      if (request.id.empty()) throw std::runtime_error(prepared.warning + " Name it or another backup with --id");
      break;
    }
    if (request.until != "latest") refuse_time_inside(*span, prepared.plan.until_ms);
    prepared = {plan_recovery(catalog, request.id, time_text(span->first_ms)),
                "The archive ends inside " + describe_span(*span) + ", so this is the state before it."};
  }
  add_warnings(request, prepared);
  prepared.is_verified = true;
  target.with_current_table([&] {
    if (!request.replace) require_empty(target);  // clients may have written meanwhile
    wait_for_installation(target);
    prepared.staged = holds_data(target);
  });
  return prepared;
}

// Each step is done on all shards before the next begins. So nothing is deleted until every shard has accepted the
// restore, and no shard serves reads while another lacks data.
bool restore(ObjectStore& store, const RestoreRequest& request, PreparedRestore& prepared, FeedClient& target,
             const Progress& progress) {
  const uint64_t copy = prepared.staged ? random_identity() : 0;
  bool can_undo = !prepared.staged;
  std::vector<ShardLoader> loaders = attach_loaders(target, [&](ShardId shard) {
    const TargetState before = target.status(shard).target;
    can_undo &= before.role == TargetState::Role::kPrimary;
    return ShardLoader(target, shard, before, TargetState::Role::kRestore, request.replace);
  });
  const auto clear = [&] {
    for (ShardLoader& loader : loaders) {
      loader.reset(copy);
      loader.clear(loader.slots());
      store_queue(loader);
    }
  };
  const auto undo = [&] {
    clear();
    if (!can_undo) return;
    for (ShardLoader& loader : loaders) loader.commit(false);
    target.promote();
  };
  const auto verify_while_loading = [&] {
    try {
      return verify_and_measure(store, false, prepared, progress, only_selected(request, sink_into(loaders)));
    } catch (const std::runtime_error& error) {
      if (!can_undo) throw;
      undo();
      throw RestoreUndone(error.what());
    }
  };
  const auto load_verified = [&] {
    try {
      replay(store, prepared.plan, only_selected(request, sink_into(loaders)), restore_phase(progress, "loading: "));
    } catch (const ReplyError& error) {
      if (!can_undo || !error.is_too_large()) throw;
      undo();  // another attempt would fail too
      throw RestoreUndone(error.what());
    }
  };
  clear();
  if (prepared.is_verified) {
    load_verified();
  } else if (verify_while_loading()) {
    undo();
    return false;
  } else {
    add_warnings(request, prepared);
  }
  for (ShardLoader& loader : loaders) store_queue(loader);
  if (prepared.staged) {
    install_staged(target, loaders, std::to_string(copy));
  } else {
    for (ShardLoader& loader : loaders) loader.commit(false);
  }
  target.promote();
  return true;
}

}  // namespace capstan::backup
