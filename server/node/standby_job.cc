#include "server/node/standby_job.h"

#include <algorithm>

#include "resp/reply_items.h"
#include "server/execution/executor.h"
#include "server/feed/standby_steps.h"
#include "server/feed/standby_store.h"
#include "server/node/memory_survey.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/process/log.h"

namespace capstan {
namespace {

using backup::StandbyStatus;
using CopyPhase = backup::StagedCopy::Phase;

constexpr int kStepAttempts = 5;

constexpr std::string_view kHeldTtlsError =
    "ERR an import into the source is unfinished, so keys have held TTLs and do not expire. Wait for its cut-over, or "
    "run CAPSTAN PROMOTE FORCE and then capstan-admin import --finish";
constexpr std::string_view kEvictionAdvice =
    ". To keep all keys, raise maxmemory or set maxmemory-policy noeviction on every node, and repeat the command. "
    "With command-scope node, CONFIG SET lasts only until a restart, so change the nodes' configuration too. "
    "To accept the loss, run CAPSTAN PROMOTE ALLOW-EVICTION";
constexpr std::string_view kUnmeasuredError =
    "TRYAGAIN the standby has not finished comparing its keys with maxmemory; CAPSTAN PROMOTE FORCE does not need that";

bool is_standby(const StandbyStatus& status) { return status.target.role == backup::TargetState::Role::kStandby; }

bool has_batches_left(const StandbyStatus& status) {
  const backup::StagedCopy& copy = status.state.copy;
  return copy.phase == CopyPhase::kInstallingAlone || (copy.is_installing() && copy.installed_pieces < copy.pieces);
}

// ID belongs to a shard's first change, without which the later steps do nothing. W belongs to its last.
Consistency consistency_of_step(std::string_view name, Consistency consistency) {
  const bool is_whole_change = name == "demote" || name == "close";
  if (!is_whole_change && name != "fence") consistency.id.reset();
  if (!is_whole_change && name != "promote") consistency.write = {};
  return consistency;
}

}  // namespace

StandbyJob::StandbyJob(Worker& worker, uint64_t client, Consistency consistency, Done done)
    : worker_(worker),
      client_(client),
      calls_(worker.host(), client),
      consistency_(std::move(consistency)),
      done_(std::move(done)),
      all_(worker.slot_table().ids()),
      statuses_(all_.size()),
      skipped_(all_.size()) {}

// ---- installing

void StandbyJob::install() { run({step("status", all_), stage(&StandbyJob::verify_copy)}); }

void StandbyJob::install_alone(ShardId shard) { run({step("install", {shard})}); }

// The link has seen every shard complete, but a single node may have lost its last writes since.
void StandbyJob::verify_copy() {
  const backup::StagedCopy& decided = statuses_[0].state.copy;
  if (decided.phase != CopyPhase::kDecided && decided.phase != CopyPhase::kInstalling) return next();
  copy_ = decided.id;
  const auto is_complete = [this](const StandbyStatus& status) {
    const backup::StagedCopy& copy = status.state.copy;
    return copy.id == copy_ && copy.phase >= CopyPhase::kComplete && status.stored_pieces == copy.pieces;
  };
  if (decided.phase == CopyPhase::kDecided && !std::all_of(statuses_.begin(), statuses_.end(), is_complete))
    return run({step("abort", first_), stage(&StandbyJob::install_held_copy)});
  run({sync(), step("hold", first_), stage(&StandbyJob::install_held_copy)});
}

// Shard 0 is held first and opened last, so its state tells every later job whether work is left. No shard shows the
// new data before all have stopped showing the old.
void StandbyJob::install_held_copy() {
  const backup::StagedCopy& copy = statuses_[0].state.copy;
  if (copy.id != copy_ || copy.phase != CopyPhase::kInstalling) return next();
  run({sync(), step("hold", others_), step("install", all_), sync(), step("open", others_), sync(),
       step("open", first_)});
}

// ---- changing the role

// The data is checked twice: before the fence, so that a refusal seldom delays the link, and once it cannot change.
void StandbyJob::promote(PromoteOptions options) {
  options_ = options;
  skips_failures_ = options.force;
  checks_memory_ = !options.allow_eviction;
  run({step("inspect", all_), stage(&StandbyJob::check_before_fence), step("fence", first_), step("fence", others_),
       stage(&StandbyJob::finish_copies), step("install", all_), step("inspect", all_), stage(&StandbyJob::check_data),
       stage(&StandbyJob::make_writable)});
}

void StandbyJob::check_before_fence() {
  const auto begin = [this] {
    if (!refusal_.empty()) return refuse();
    has_effect_ = true;
    next();
  };
  const CopyPhase phase = statuses_[0].state.copy.phase;
  const bool has_full_copy = phase == CopyPhase::kDecided || phase == CopyPhase::kInstalling;
  options_.force || has_full_copy ? begin() : run({stage(&StandbyJob::check_data), begin});
}

void StandbyJob::check_data() {
  const bool has_held_ttls = std::ranges::any_of(statuses_, &StandbyStatus::has_held_ttls);
  if (options_.force) {
    if (has_held_ttls) log_warning("promoting with TTLs that an import was holding; run capstan-admin import --finish");
  } else if (std::ranges::any_of(statuses_, &StandbyStatus::is_incomplete)) {
    refusal_ = backup::kIncompleteError;
  } else if (has_held_ttls) {
    refusal_ = kHeldTtlsError;
  }
  // A restore makes its own check, and a cluster that is writable evicts already.
  refusal_.empty() && checks_memory_&& std::ranges::any_of(statuses_, is_standby) ? check_memory() : next();
}

void StandbyJob::check_memory() {
  const auto judge = [this, self = shared_from_this()](const MemorySurvey::Findings& found) {
    for (const std::string& node : found.silent_nodes)
      log_warning("CAPSTAN PROMOTE cannot check whether " + node + " evicts keys: it does not answer");
    checks_memory_ = found.has_limit;  // otherwise a second check would only wait for the silent nodes again
    if (options_.force) {
      suspends_eviction_ = !found.excess.empty() || (found.has_limit && !found.complete);
    } else if (!found.excess.empty()) {
      refusal_ = "ERR the promoted cluster would evict keys: " + found.excess + std::string(kEvictionAdvice);
    } else if (!found.complete) {
      refusal_ = kUnmeasuredError;
    }
    if (suspends_eviction_) {
      log_warning("promoting with eviction suspended until capstan-admin import --finish: " +
                  (found.excess.empty() ? "the keys are not measured yet" : found.excess));
    }
    next();
  };
  Shards reachable = all_;
  std::erase_if(reachable, [this](ShardId shard) { return skipped_[position(shard)]; });
  const int64_t timeout_ms =
      consistency_.timeout_ms >= 0 ? consistency_.timeout_ms : worker_.settings().strong_timeout_ms;
  std::make_shared<MemorySurvey>(worker_.host(), client_, std::move(reachable), timeout_ms, judge)->start();
}

// Once shard 0 is fenced, no further copy can be decided. Whether a complete one was, only all shards together know.
void StandbyJob::finish_copies() {
  skips_failures_ = false;
  if (skipped_error_.empty()) return install();
  const auto is_in_doubt = [](const StandbyStatus& status) {
    return status.state.copy.phase >= CopyPhase::kComplete && status.state.copy.phase <= CopyPhase::kInstalling;
  };
  std::ranges::any_of(statuses_, is_in_doubt) ? fail(skipped_error_) : next();
}

// The second check can fail if a copy was installed or aborted, or if the link has written since the first.
void StandbyJob::make_writable() {
  if (!refusal_.empty()) return refuse();
  has_held_ttls_ = std::ranges::any_of(statuses_, &StandbyStatus::has_held_ttls);
  run({step("promote", all_), sync()});
}

// Also lifts the fence of an earlier, interrupted promotion, unless that has made a shard writable.
void StandbyJob::refuse() {
  if (std::ranges::none_of(statuses_, &StandbyStatus::is_fenced) ||
      std::ranges::any_of(statuses_, &StandbyStatus::is_promoted))
    return done_(refusal_);
  run({step("unfence", all_), [this] { done_(refusal_); }});
}

void StandbyJob::demote(bool fences) {
  const auto begin = [this] {
    has_effect_ = true;
    next();
  };
  // A split that was handing over has made a shard that is still writable.
  const auto check_shards = [this] {
    const bool changes = worker_.executor().gate().is_closed() || worker_.slot_table().ids() != all_;
    changes ? fail("a split or merge has come in between") : next();
  };
  const std::string_view name = fences ? "close" : "demote";
  run({step("status", all_), stage(&StandbyJob::verify_copy), step("install", all_), step(name, first_), begin,
       step(name, others_), check_shards, sync()});
}

// ---- stages

void StandbyJob::run(std::initializer_list<Stage> stages) {
  stages_.insert(stages_.begin(), stages);
  next();
}

void StandbyJob::next() {
  if (stages_.empty()) return skipped_error_.empty() ? done_({}) : fail(skipped_error_);
  const Stage first = std::move(stages_.front());
  stages_.pop_front();
  first();
}

void StandbyJob::fail(const std::string& error) {
  done_(has_effect_ ? "UNCERTAIN some shards have not changed their role yet; repeat the command (" + error + ')'
                    : error);
}

StandbyJob::Stage StandbyJob::stage(void (StandbyJob::*method)()) {
  return [this, method] { (this->*method)(); };
}

// The shards of a single node have several journals, which a power failure cuts at different times.
StandbyJob::Stage StandbyJob::sync() {
  return [this] {
    if (worker_.node().peers() != nullptr) return next();
    const auto keep_alive = [self = shared_from_this()](Worker&) {};
    for (unsigned i = 0; i < worker_.node().workers(); ++i) {
      worker_.post(i, [done = calls_.expect(keep_alive), origin = worker_.index()](Worker& worker) {
        worker.when_synced([done, origin](Worker& synced) { synced.post(origin, done); });
      });
    }
    calls_.when_answered([this] { next(); });
  };
}

StandbyJob::Stage StandbyJob::step(std::string_view name, const Shards& shards) {
  return [this, name, shards] {
    for (const ShardId shard : shards) {
      if (!skipped_[position(shard)]) submit(name, shard, kStepAttempts);
    }
    calls_.when_answered([this] { error_.empty() ? next() : fail(error_); });
  };
}

void StandbyJob::submit(std::string_view name, ShardId shard, int attempts) {
  const std::string copy = std::to_string(copy_);
  std::vector<std::string_view> words{"changefeed", "standby", "", name, copy};
  if (name == "promote" && has_held_ttls_) words.push_back(backup::kHeldTtlsFlag);
  if (name == "promote" && suspends_eviction_) words.push_back(backup::kOverLimitFlag);
  const Consistency consistency = consistency_of_step(name, consistency_);
  if (consistency.write.is_set()) attempts = 1;  // a repetition would write nothing, and so wait for no replica
  calls_.send(calls_.command(shard, words, consistency), [=, self = shared_from_this()](Task&, std::string_view reply) {
    self->receive(name, shard, attempts, reply);
  });
}

void StandbyJob::receive(std::string_view name, ShardId shard, int attempts, std::string_view bytes) {
  const resp::Reply reply = resp::first_reply(bytes);
  if (bytes.starts_with('-')) {
    const bool transient = classify_error(reply.text).cause == ErrorClass::Cause::kInterrupted;
    if (transient && attempts > 1) return submit(name, shard, attempts - 1);
    skipped_[position(shard)] = skips_failures_;
    (skips_failures_ ? skipped_error_ : error_) = reply.text;
  } else {
    statuses_[position(shard)] = from_bytes<StandbyStatus>(reply.text).value();
    if (name == "install" && has_batches_left(statuses_[position(shard)])) return submit(name, shard, kStepAttempts);
  }
}

size_t StandbyJob::position(ShardId shard) const {
  return static_cast<size_t>(std::lower_bound(all_.begin(), all_.end(), shard) - all_.begin());
}

// ---- in the background

void CopyInstaller::tick(Worker& worker) {
  const auto done = [this](const std::string& error) {
    running_ = false;
    if (std::exchange(logged_error_, error) != error && !error.empty())
      log_warning("the standby cannot install its new copy yet: " + error);
  };
  for (const auto& shard : worker.executor().shards()) {
    if (running_) return;
    if (!shard->serves(Level::kStrong)) continue;
    const CopyPhase phase = backup::applied_copy_phase(shard->keyspace());
    if (phase != CopyPhase::kInstallingAlone && (phase < CopyPhase::kDecided || shard->id() != 0)) continue;
    running_ = true;
    const auto job = std::make_shared<StandbyJob>(worker, 0, Consistency(), done);
    phase == CopyPhase::kInstallingAlone ? job->install_alone(shard->id()) : job->install();
  }
}

}  // namespace capstan
