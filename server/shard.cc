#include "server/shard.h"

#include <algorithm>

#include "base/check.h"
#include "base/clock.h"
#include "base/hash.h"
#include "resp/output_buffer.h"
#include "server/key_positions.h"
#include "server/run_command.h"
#include "server/shard_impl.h"

namespace capstan {

using lmdb_store::Keyspace;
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

}  // namespace

// --- records

void Shard::Impl::begin(Level level, int64_t now_ms, bool writes) {
  // Taken over by propose() if there is an effect.
  const int64_t time_ms = clock.time(now_ms);
  const Hlc stamp = std::max(Hlc{clock.last().value + 1}, Hlc::at_ms(time_ms));
  command_log = (level == Level::kStrong ? strong_log : weak_log).get();
  wrote = false;
  const Dot dot = command_log->next_dot(writes);
  Record& record = evaluation.effects().record();
  // Empties the record; its head is set behind that.
  evaluation.begin(level == Level::kStrong, std::max(time_ms, stamp.ms()), {dot, stamp, record.context});
  record.dot = dot;
  record.hlc = stamp;
  record.context = command_log->next_context();
}

Result<> Shard::Impl::propose() {
  if (evaluation.effects().empty()) return {};
  if (Result<> done = command_log->commit(evaluation.effects().record()); !done) return done;
  wrote = true;
  ++stats.records;
  return {};
}

Outcome Shard::Impl::finish(GroupMember::Saw saw) {
  if (!member) return Outcome::kDone;  // spares a single node's fast path the call
  completion = command_log->completion(wrote, saw);
  return fate(completion) == ReplyFate::kTrue ? Outcome::kDone : Outcome::kHeld;
}

ReplyFate Shard::Impl::fate(const Completion& of) const {
  if (of.kind == Completion::Kind::kRaft) return member->fate(of.gate);
  return of.kind == Completion::Kind::kNothing || journal->synced() >= of.position ? ReplyFate::kTrue
                                                                                   : ReplyFate::kOpen;
}

void Shard::Impl::count_lookups(const CommandSpec& spec, const Call& call) {
  const Evaluation::Lookups lookups = evaluation.take_lookups();
  if ((spec.flags & kReadonly) == 0) return;
  stats.keyspace_hits += lookups.hits;
  stats.keyspace_misses += lookups.misses;
  if (lookups.misses > 0 && evaluation.wants(EventClass::kKeyMiss)) notify_misses(spec, call);
}

void Shard::Impl::notify_misses(const CommandSpec& spec, const Call& call) {
  // Redis says nothing of the keys that OBJECT and MEMORY look for.
  if (command_full_name(spec).find('|') != std::string::npos) return;
  for_each_key(spec, call.args, [&](size_t i) { evaluation.notify_if_missing(call.key(i)); });
  evaluation.take_lookups();
}

void Shard::Impl::collect(const CommandSpec& spec, const Call& call, Level level) {
  if (keyspace->reads_at_once()) return;
  for_each_key(spec, call.args, [&](size_t i) {
    const KeyRef key = call.key(i);
    const bool unknown = keyspace->find(key.database, key.name, key.hash).presence == Keyspace::Presence::kUnknown;
    // Other levels do not see what is pending.
    if (unknown && (level != Level::kStrong || !pending(key.database, key.name))) {
      wanted.push_back(WantedRow{false, key.database, std::string(key.name)});
    }
  });
}

// Outcome: it is not to be executed, or not now.
std::optional<Outcome> Shard::Impl::repeat(Call& call) {
  const StringRead read = evaluation.string(KeyRef(kSessionDatabase, call.once->client));
  evaluation.take_lookups();  // no user's key
  if (read.lookup == Lookup::kMissing) return std::nullopt;
  if (read.lookup == Lookup::kNotResident) {
    wanted = std::move(evaluation.missing_rows());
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
}

void Shard::Impl::remember(const RequestId& request, const Remembered& result) {
  evaluation.set_string(KeyRef(kSessionDatabase, request.client), evaluation.keep(result.encode()));
}

Outcome Shard::run(const CommandSpec& spec, Call& call, Level level) {
  return resident(spec, call, level) ? impl_->run(spec, call, level, false) : Outcome::kFetch;
}

Outcome Shard::run_at_once(const CommandSpec& spec, Call& call, Level level) {
  impl_->evaluation.read_at_once(true);
  const Outcome outcome = impl_->run(spec, call, level, true);
  impl_->evaluation.read_at_once(false);
  return outcome;
}

Outcome Shard::Impl::run(const CommandSpec& spec, Call& call, Level level, bool at_once) {
  resp::OutputBuffer& out = call.writer->out();
  const size_t before = out.size();
  if (!may_write(spec)) [[unlikely]] {
    evaluation.effects().reset();
    completion = {};
    call.reply().error(kNoRoom);
    return Outcome::kDone;
  }
  if ((spec.flags & kWrite) != 0 && !at_once && evaluation.waits_for_reader(spec, call.args, call.database))
      [[unlikely]]
    return Outcome::kAgain;
  begin(level, call.now_ms, (spec.flags & kWrite) != 0);
  call.evaluation = &evaluation;
  if (call.once != nullptr) [[unlikely]] {
    if (const std::optional<Outcome> repeated = repeat(call)) return *repeated;
  }
  const Outcome outcome = run_data_command(spec, call);
  if (outcome == Outcome::kFetch) wanted = std::move(evaluation.missing_rows());
  if (outcome != Outcome::kDone) {
    evaluation.take_lookups();
    return outcome;
  }
  count_lookups(spec, call);
  if (call.once != nullptr) [[unlikely]]
    remember(*call.once, result_of(call, out.view().substr(before)));
  // Without room, what a read would have removed (expired keys) stays; it is hidden all the same. But not from the next
  // leader, whose clock may be behind.
  const bool must_be_kept = (spec.flags & kWrite) != 0 || call.once != nullptr || member != nullptr;
  if (Result<> proposed = propose(); !proposed) [[unlikely]] {
    evaluation.events().clear();
    if (must_be_kept) {
      out.truncate(before);
      call.reply().error(refusal(proposed.error()));
    }
  }
  return finish();
}

bool Shard::resident(const CommandSpec& spec, const Call& call, Level level) {
  impl_->wanted.clear();
  return also_resident(spec, call, level);
}

bool Shard::also_resident(const CommandSpec& spec, const Call& call, Level level) {
  impl_->collect(spec, call, level);
  return impl_->wanted.empty();
}

bool Shard::waits_for_reader(const CommandSpec& spec, const Call& call) {
  return (spec.flags & kWrite) != 0 && impl_->evaluation.waits_for_reader(spec, call.args, call.database);
}

Result<> Shard::begin_transaction(Level level, int64_t now_ms, bool writes) {
  if (writes && !impl_->room()) return Error{ErrorCode::kFull, std::string(kNoRoom)};
  impl_->transaction_is_kept = writes || impl_->member != nullptr;
  impl_->begin(level, now_ms, writes);
  impl_->evaluation.read_at_once(true);
  return {};
}

Outcome Shard::run_in_transaction(const CommandSpec& spec, Call& call) {
  call.evaluation = &impl_->evaluation;
  const Outcome outcome = run_data_command(spec, call);
  impl_->count_lookups(spec, call);
  return outcome;
}

std::optional<Remembered> Shard::recall(const RequestId& id) {
  const StringRead read = impl_->evaluation.string(KeyRef(kSessionDatabase, id.client));
  impl_->evaluation.take_lookups();
  if (read.lookup == Lookup::kMissing) return std::nullopt;
  std::optional<Remembered> last = Remembered::decode(read.value);
  CHECK(read.lookup == Lookup::kFound && last, "what is remembered of a client can be read");
  return last;
}

void Shard::remember(const RequestId& id, const Remembered& result) { impl_->remember(id, result); }

Result<Outcome> Shard::end_transaction() {
  impl_->evaluation.read_at_once(false);
  if (Result<> proposed = impl_->propose(); !proposed) {
    impl_->evaluation.events().clear();
    if (impl_->transaction_is_kept) return Error{ErrorCode::kFull, std::string(refusal(proposed.error()))};
  }
  return impl_->finish();
}

const Record& Shard::last_record() const { return impl_->evaluation.effects().record(); }

Outcome Shard::confirm(Level level) {
  impl_->completion = {};
  if (!impl_->member || level != Level::kStrong) return Outcome::kDone;
  impl_->command_log = impl_->strong_log.get();
  impl_->wrote = false;
  // What was found may have been pending.
  return impl_->finish({true, !impl_->member->unsettled().empty()});
}

const Completion& Shard::completion() const { return impl_->completion; }
ReplyFate Shard::fate(const Completion& completion) const { return impl_->fate(completion); }

bool Shard::serves(Level level) const {
  if (!clustered_) return true;
  const GroupMember* const member = impl_->member.get();
  return member != nullptr && (level == Level::kStrong ? member->serves() : member->whole());
}

bool Shard::has_applied(const Clock& clock) const {
  return impl_->member ? impl_->member->has_applied(clock) : impl_->keyspace->applied().covers(clock);
}

void Shard::fetch(std::function<void()> ready) {
  std::vector<WantedRow> wanted = std::move(impl_->wanted);
  impl_->wanted.clear();
  if (wanted.empty()) return ready();
  impl_->keyspace->fetch(std::move(wanted), impl_->services.read_pool, impl_->services.completions, std::move(ready));
}

std::optional<uint64_t> Shard::digest(const KeyRef& key, Level level, int64_t now_ms) {
  GroupMember* const member = impl_->member.get();
  if (member && level == Level::kStrong && !member->pending().empty()) {
    if (const PendingKey* const pending = member->pending().find(key.database, key.name)) {
      return pending->digest(key.hash, now_ms);
    }
  }
  const Keyspace::Found found = impl_->keyspace->find(key.database, key.name, key.hash);
  if (found.presence == Keyspace::Presence::kUnknown) {
    impl_->wanted.assign(1, WantedRow{false, key.database, std::string(key.name)});
    return std::nullopt;
  }
  if (!found.row) return 0;
  const Keyspace::KeyInfo info = impl_->keyspace->info(*found.row, now_ms);
  return info.exists && !info.expired ? impl_->keyspace->digest(*found.row, key.hash) : 0;
}

std::optional<uint64_t> Shard::applied_digest(const KeyRef& key) {
  const Keyspace::Found found = impl_->keyspace->find(key.database, key.name, key.hash);
  if (found.presence == Keyspace::Presence::kUnknown) return std::nullopt;
  return found.row ? impl_->keyspace->digest(*found.row, key.hash) : 0;
}

bool Shard::overloaded() const {
  // While flushes catch up, or when they fail, as much again may get dirty.
  const Keyspace& keyspace = *impl_->keyspace;
  return impl_->journal->starved() || (impl_->member && impl_->member->overloaded()) ||
         keyspace.dirty_bytes() + keyspace.flushing_bytes() >= 2 * keyspace.options().dirty_bytes;
}

void Shard::set_active_expiry(bool on) { impl_->active_expiry = on; }
void Shard::want_events(uint32_t classes) { impl_->evaluation.want_events(classes); }
std::vector<Event>& Shard::events() { return impl_->evaluation.events(); }
ShardId Shard::id() const { return impl_->id; }
Keyspace& Shard::keyspace() { return *impl_->keyspace; }
const Shard::Stats& Shard::stats() const { return impl_->stats; }

void Shard::reset_stats() { impl_->stats.expired_keys = impl_->stats.keyspace_hits = impl_->stats.keyspace_misses = 0; }

}  // namespace capstan
