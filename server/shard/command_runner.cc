#include "server/shard/command_runner.h"

#include <algorithm>

#include "base/check.h"
#include "base/clock.h"
#include "resp/output_buffer.h"
#include "server/commands/data/dump/import_marks.h"
#include "server/eval/bulk_writer.h"
#include "server/replication/anti_entropy.h"
#include "server/scripting/script_engine.h"
#include "server/table/command_info.h"
#include "server/table/key_positions.h"
#include "server/table/run_command.h"

namespace capstan {

using lmdb_store::WantedRow;

namespace {

constexpr std::string_view kNoRoom = "MISCONF the disk is full: until there is space no key can change, or expire";

// What a client is told whose record was not taken.
std::string_view refusal(const Error& error) {
  return error.code == ErrorCode::kInvalid ? std::string_view(error.message) : kNoRoom;
}

Remembered result_of(const Call& call, std::string_view reply) {
  return {.serial = call.once->serial,
          .command = hash_command(call.args),
          .protocol = call.writer->protocol(),
          .reply = std::string(reply)};
}

bool meets_lock(Evaluation& evaluation, const CommandSpec& spec, const Call& call) {
  if (call.state != nullptr && *call.state && (*call.state)->holds_locks()) return false;
  // FLUSHALL and its like name no key and mean all.
  if (!has_keys(spec)) return evaluation.locks().delays_write(LockTarget::everything());
  bool waits = false;
  for_each_key(spec, call.args, [&](size_t i) {
    const KeyRef key = call.key(i);
    waits |= evaluation.locks().delays_write(key);
  });
  return waits;
}

bool changes_user_keys(const Record& record) {
  return std::any_of(record.keys.begin(), record.keys.end(),
                     [](const KeyEffect& key) { return key.database < kUserDatabases; });
}

[[gnu::noinline]] bool refused_by_import(const CommandSpec& spec, Call& call) {
  call.eval().rows().read_at_once(true);
  const bool refused = import_refuses(spec, call);
  call.eval().rows().read_at_once(false);
  return refused;
}

}  // namespace

// --- records

[[gnu::flatten]] void CommandRunner::begin(Level level, int64_t now_ms, bool writes) {
  // Taken over by propose() if there is an effect.
  const int64_t time_ms = shard_.clock.time(now_ms);
  const Hlc stamp = std::max(Hlc{shard_.clock.last().value + 1}, Hlc::at_ms(time_ms));
  command_log_ = (level == Level::kStrong ? strong_log_ : weak_log_).get();
  wrote_ = from_feed_ = false;
  is_write_ = writes;
  const Dot dot = command_log_->next_dot(writes);
  Record& record = evaluation_.effects().record();
  // Empties the record; its head is set behind that.
  evaluation_.begin(level == Level::kStrong, std::max(time_ms, stamp.ms()), {dot, stamp, record.context});
  record.dot = dot;
  record.hlc = stamp;
  record.context = command_log_->next_context();
}

Result<> CommandRunner::propose() {
  if (evaluation_.damage() == Damage::kInWrite) [[unlikely]] {
    evaluation_.effects().reset();
    return Error{ErrorCode::kInvalid, std::string(kCorruptError)};
  }
  if (evaluation_.effects().empty()) return {};
  // On a standby, reads remove neither expired keys nor losing siblings.
  if (feed_.read_only() && !from_feed_ && changes_user_keys(evaluation_.effects().record())) [[unlikely]] {
    evaluation_.effects().reset();
    evaluation_.events().clear();
    return {};
  }
  if (bulk_guard_.active() && !from_feed_) [[unlikely]]
    bulk_guard_.cancel_overwritten(evaluation_.effects());
  if (notices_.active() && is_write_) [[unlikely]]
    notices_.proposed(evaluation_.effects().record());
  if (Result<> done = command_log_->commit(evaluation_.effects().record()); !done) return done;
  if (!shard_.member) applied(evaluation_.effects().record());
  wrote_ = true;
  ++shard_.stats.records;
  return {};
}

Outcome CommandRunner::finish(GroupMember::Saw saw) {
  if (!shard_.member) return Outcome::kDone;  // spares a single node's fast path the call
  completion_ = command_log_->completion(wrote_, saw);
  return fate(completion_) == ReplyFate::kTrue ? Outcome::kDone : Outcome::kHeld;
}

ReplyFate CommandRunner::fate(const Completion& of) const {
  if (of.kind == Completion::Kind::kRaft) return shard_.member->fate(of.gate);
  return of.kind == Completion::Kind::kNothing || shard_.journal->synced() >= of.position ? ReplyFate::kTrue
                                                                                          : ReplyFate::kOpen;
}

void CommandRunner::count_lookups(const CommandSpec& spec, const Call& call) {
  const LookupCounts lookups = evaluation_.lookups().take();
  if (catalog_.counts_reads()) [[unlikely]]
    note_reads(spec, call);
  if ((spec.flags & (kReadonly | kScripting)) != kReadonly) return;  // a script's commands count for themselves
  shard_.stats.keyspace_hits += lookups.hits;
  shard_.stats.keyspace_misses += lookups.misses;
  if (lookups.misses > 0 && evaluation_.notifier().wants(EventClass::kKeyMiss)) notify_misses(spec, call);
}

// A key that changes counts as used when the record is applied.
void CommandRunner::note_reads(const CommandSpec& spec, const Call& call) {
  if (!evaluation_.lookups().take_use() || (spec.flags & kScripting) != 0) return;
  for_each_key(spec, call.args, [&](size_t i) {
    if (evaluation_.effects().find(call.database, call.args[i]) == nullptr) catalog_.note_read(call.key(i));
  });
}

void CommandRunner::notify_misses(const CommandSpec& spec, const Call& call) try {
  // Redis says nothing of the keys that OBJECT and MEMORY look for.
  if (command_full_name(spec).find('|') != std::string::npos) return;
  for_each_key(spec, call.args, [&](size_t i) { evaluation_.keys().notify_if_missing(call.key(i)); });
  evaluation_.lookups().take();
} catch (const lmdb_store::DamagedData&) {
  evaluation_.lookups().take();
}

void CommandRunner::collect(const CommandSpec& spec, const Call& call, Level level) {
  if (shard_.keyspace->rows().reads_at_once()) return;
  for_each_key(spec, call.args, [&](size_t i) {
    const KeyRef key = call.key(i);
    const bool unknown = shard_.keyspace->rows().needs_fetch(key.database, key.name, key.hash);
    // Other levels do not see what is pending.
    if (unknown && (level != Level::kStrong || !pending(key.database, key.name))) {
      wanted_.push_back(WantedRow{false, key.database, std::string(key.name)});
    }
  });
}

// Outcome: it is not to be executed, or not now.
std::optional<Outcome> CommandRunner::repeat(Call& call) try {
  const StringRead read = evaluation_.strings().get(KeyRef(kSessionDatabase, call.once->client));
  evaluation_.lookups().take();  // no user's key
  if (read.lookup == Lookup::kMissing) return std::nullopt;
  if (read.lookup == Lookup::kNotResident) {
    wanted_ = std::move(evaluation_.rows().missing());
    return Outcome::kFetch;
  }
  const std::optional<Remembered> last = Remembered::decode(read.value);
  CHECK(read.lookup == Lookup::kFound && last, "what is remembered of a client can be read");
  const std::optional<std::string> error =
      check_repetition(*last, call.once->serial, hash_command(call.args), call.writer->protocol());
  if (!error) return std::nullopt;
  if (error->empty()) {
    call.reply().raw(last->reply);
  } else {
    call.reply().error(*error);
  }
  return finish();
} catch (const lmdb_store::DamagedData&) {
  call.reply().error(kCorruptError);
  return finish();
}

// The next leader probably has the key intact, so the command runs again there.
bool CommandRunner::hands_over_for_damage(Level level) {
  return level == Level::kStrong && shard_.member && shard_.member->anti_entropy().self_repair().hand_over(boot_ns());
}

void CommandRunner::remember(const RequestId& request, const Remembered& result) {
  evaluation_.strings().set(KeyRef(kSessionDatabase, request.client), evaluation_.keep(result.encode()));
}

Outcome CommandRunner::run(const CommandSpec& spec, Call& call, Level level) {
  return resident(spec, call, level) ? run(spec, call, level, false) : Outcome::kFetch;
}

Outcome CommandRunner::run_at_once(const CommandSpec& spec, Call& call, Level level) {
  evaluation_.rows().read_at_once(true);
  const Outcome outcome = run(spec, call, level, true);
  evaluation_.rows().read_at_once(false);
  return outcome;
}

Outcome CommandRunner::run(const CommandSpec& spec, Call& call, Level level, bool at_once) {
  resp::OutputBuffer& out = call.writer->out();
  const size_t before = out.size();
  if (!may_write(spec)) [[unlikely]] {
    evaluation_.effects().reset();
    completion_ = {};
    call.reply().error(kNoRoom);
    return Outcome::kDone;
  }
  if ((spec.flags & kWrite) != 0 && !at_once && evaluation_.locks().any_held() && meets_lock(evaluation_, spec, call))
      [[unlikely]]
    return Outcome::kAgain;
  begin(level, call.now_ms, (spec.flags & kWrite) != 0);
  if (feed_.read_only()) [[unlikely]] {
    if ((spec.flags & kChangeFeed) == 0 && !at_once && bulk_guard_.blocks_all()) return Outcome::kWait;
    if (feed_.target().refuses(spec, call)) return finish();
  }
  call.evaluation = &evaluation_;
  if (may_involve_import(*shard_.keyspace, call) && refused_by_import(spec, call)) [[unlikely]]
    return finish();
  if (call.once != nullptr) [[unlikely]] {
    if (const std::optional<Outcome> repeated = repeat(call)) return *repeated;
  }
  const bool special =
      (spec.flags & (kScripting | kChangeFeed)) != 0 || bulk_guard_.active() || catalog_.out_of_memory();
  const Outcome outcome = special ? run_special(spec, call, level) : run_data_command(spec, call);
  if (outcome == Outcome::kFetch) wanted_ = std::move(evaluation_.rows().missing());
  if (outcome != Outcome::kDone) {
    evaluation_.lookups().take();
    return outcome == Outcome::kAgain ? stage_bulk_write(call, level) : outcome;
  }
  if (evaluation_.damage() != Damage::kNone && !at_once && hands_over_for_damage(level)) [[unlikely]] {
    out.truncate(before);
    return Outcome::kAgain;
  }
  count_lookups(spec, call);
  if (call.once != nullptr) [[unlikely]]
    remember(*call.once, result_of(call, out.view().substr(before)));
  // Without room, what a read would have removed (expired keys) stays; it is hidden all the same. But not from the next
  // leader, whose clock may be behind.
  const bool must_be_kept = (spec.flags & kWrite) != 0 || call.once != nullptr || shard_.member != nullptr;
  if (Result<> proposed = propose(); !proposed) [[unlikely]] {
    evaluation_.events().clear();
    if (must_be_kept) {
      out.truncate(before);
      call.reply().error(refusal(proposed.error()));
    }
    const bool too_large = proposed.error().code == ErrorCode::kInvalid && evaluation_.damage() == Damage::kNone;
    if (too_large && call.once != nullptr) remember_refusal(call, level, out.view().substr(before));
  }
  if (from_feed_ && !is_write_ && !shard_.member) [[unlikely]]
    return hold_until_synced();
  return finish();
}

// A reader of a single node's feed must not get changes that a power failure can still take back.
[[gnu::noinline]] Outcome CommandRunner::hold_until_synced() {
  if (shard_.journal->synced() >= shard_.journal->end()) return Outcome::kDone;
  completion_ = {Completion::Kind::kSync, shard_.journal->end()};
  return Outcome::kHeld;
}

// If this record fails too, the disk is full, and the client gets the first error all the same.
[[gnu::noinline]] void CommandRunner::remember_refusal(const Call& call, Level level, std::string_view reply) {
  begin(level, call.now_ms, true);
  remember(*call.once, result_of(call, reply));
  static_cast<void>(propose());
}

[[gnu::noinline]] Outcome CommandRunner::run_special(const CommandSpec& spec, Call& call, Level level) {
  if (catalog_.out_of_memory() && (spec.flags & kDenyOom) != 0) return reply_error(call, kOutOfMemoryError);
  if ((spec.flags & kChangeFeed) == 0 && bulk_guard_.active()) return run_guarded(spec, call, level);
  if ((spec.flags & kScripting) != 0) return run_scripting(spec, call, level);
  if ((spec.flags & kChangeFeed) == 0) return run_data_command(spec, call);
  from_feed_ = true;
  call.feed = &feed_;
  return run_data_command(spec, call);
}

Outcome CommandRunner::run_guarded(const CommandSpec& spec, Call& call, Level level) {
  if (bulk_guard_.blocks(spec, call, level == Level::kStrong)) return Outcome::kWait;
  const size_t reply_start = call.reply().position();
  const Outcome outcome =
      (spec.flags & kScripting) != 0 ? run_scripting(spec, call, level) : bulk_guard_.run(spec, call);
  const bool blocked = bulk_guard_.take_interrupted() ||
                       (outcome == Outcome::kDone && bulk_guard_.blocks(evaluation_.effects().record()));
  if (!blocked) return outcome;
  call.reply().out().truncate(reply_start);
  discard_transaction();
  return Outcome::kWait;
}

// The command has paused, and may have chunks for a record of their own.
[[gnu::noinline]] Outcome CommandRunner::stage_bulk_write(Call& call, Level level) {
  BulkWriter* const writer = call.state != nullptr && *call.state ? (*call.state)->bulk_writer() : nullptr;
  if (writer == nullptr || !writer->wants_staging()) return Outcome::kAgain;
  begin(level, call.now_ms, true);
  writer->stage(evaluation_);
  const Result<> proposed = propose();
  if (proposed) return Outcome::kAgain;
  call.reply().error(refusal(proposed.error()));
  return finish();
}

// A script is a transaction whose commands are not known in advance.
[[gnu::noinline]] Outcome CommandRunner::run_scripting(const CommandSpec& spec, Call& call, Level level) {
  const size_t reply_start = call.reply().position();
  const auto run_command = [this](Call& command) { return run_in_transaction(*command.spec, command); };
  const auto evaluate = [&] { CHECK(run_data_command(spec, call) == Outcome::kDone); };
  evaluation_.rows().read_at_once(true);
  const Result<Outcome> outcome = call.scripts->attempt(*call.state, {shard_.id, run_command}, evaluate);
  evaluation_.rows().read_at_once(false);
  if (outcome && *outcome == Outcome::kDone) return Outcome::kDone;
  call.reply().out().truncate(reply_start);
  begin(level, call.now_ms, (spec.flags & kWrite) != 0);  // discards the effects
  return outcome ? *outcome : reply_error(call, outcome.error().message);
}

bool CommandRunner::resident(const CommandSpec& spec, const Call& call, Level level) {
  wanted_.clear();
  return also_resident(spec, call, level);
}

bool CommandRunner::also_resident(const CommandSpec& spec, const Call& call, Level level) {
  collect(spec, call, level);
  return wanted_.empty();
}

bool CommandRunner::waits_for_reader(const CommandSpec& spec, const Call& call) {
  return (spec.flags & kWrite) != 0 && evaluation_.locks().any_held() && meets_lock(evaluation_, spec, call);
}

Result<> CommandRunner::begin_transaction(Level level, int64_t now_ms, bool writes) {
  if (writes && !room()) return Error{ErrorCode::kFull, std::string(kNoRoom)};
  transaction_is_kept_ = writes || shard_.member != nullptr;
  begin(level, now_ms, writes);
  evaluation_.rows().read_at_once(true);
  return {};
}

Outcome CommandRunner::run_in_transaction(const CommandSpec& spec, Call& call) {
  if (feed_.read_only() && feed_.target().refuses(spec, call)) [[unlikely]]
    return Outcome::kDone;
  call.evaluation = &evaluation_;
  if (may_involve_import(*shard_.keyspace, call) && import_refuses(spec, call)) [[unlikely]]
    return Outcome::kDone;
  evaluation_.lookups().take();  // of a stored script
  if (call.from_script && notices_.active() && (spec.flags & kReadonly) != 0)
    for_each_key(spec, call.args, [&](size_t i) { notices_.read_by_script(call.args[i]); });
  const size_t reply_start = call.reply().position();
  const Outcome outcome = bulk_guard_.active() ? bulk_guard_.run(spec, call) : run_data_command(spec, call);
  count_lookups(spec, call);
  if (call.importer != 0) [[unlikely]]
    note_import_result(spec, call, reply_start);
  return outcome;
}

std::optional<Remembered> CommandRunner::recall(const RequestId& id) try {
  const StringRead read = evaluation_.strings().get(KeyRef(kSessionDatabase, id.client));
  evaluation_.lookups().take();
  if (read.lookup == Lookup::kMissing) return std::nullopt;
  std::optional<Remembered> last = Remembered::decode(read.value);
  CHECK(read.lookup == Lookup::kFound && last, "what is remembered of a client can be read");
  return last;
} catch (const lmdb_store::DamagedData&) {
  evaluation_.note_damage(Damage::kInWrite);
  return std::nullopt;
}

Result<Outcome> CommandRunner::end_transaction() {
  if (bulk_guard_.active() && (bulk_guard_.take_interrupted() || bulk_guard_.blocks(evaluation_.effects().record()))) {
    discard_transaction();
    return Outcome::kWait;
  }
  evaluation_.rows().read_at_once(false);
  if (Result<> proposed = propose(); !proposed) {
    evaluation_.events().clear();
    if (transaction_is_kept_) return Error{ErrorCode::kFull, std::string(refusal(proposed.error()))};
  }
  return finish();
}

void CommandRunner::discard_transaction() {
  bulk_guard_.take_interrupted();
  evaluation_.rows().read_at_once(false);
  evaluation_.effects().reset();
  evaluation_.events().clear();
  completion_ = {};
}

Outcome CommandRunner::confirm(Level level) {
  completion_ = {};
  if (!shard_.member || level != Level::kStrong) return Outcome::kDone;
  command_log_ = strong_log_.get();
  wrote_ = false;
  // What was found may have been pending.
  return finish({true, !shard_.member->unsettled().empty()});
}

std::optional<uint64_t> CommandRunner::digest(const KeyRef& key, Level level, int64_t now_ms) try {
  if (shard_.member && level == Level::kStrong && !shard_.member->pending().empty()) {
    if (const PendingKey* const proposed = shard_.member->pending().find(key.database, key.name)) {
      return proposed->digest(key.hash, now_ms);
    }
  }
  const lmdb_store::FoundRow found = shard_.keyspace->rows().find(key.database, key.name, key.hash);
  if (found.presence == lmdb_store::Presence::kUnknown) {
    wanted_.assign(1, WantedRow{false, key.database, std::string(key.name)});
    return std::nullopt;
  }
  if (!found.row) return 0;
  const lmdb_store::KeyInfo info = shard_.keyspace->reader().info(*found.row, now_ms);
  return info.exists && !info.expired ? shard_.keyspace->reader().digest(*found.row, key.hash) : 0;
} catch (const lmdb_store::DamagedData&) {
  return static_cast<uint64_t>(boot_ns());  // a damaged key never counts as unchanged
}

}  // namespace capstan
