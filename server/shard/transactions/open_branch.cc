#include "server/shard/transactions/open_branch.h"

#include <algorithm>

#include "base/background_free.h"
#include "base/check.h"
#include "server/shard/commands/command_parts.h"
#include "server/shard/commands/command_runner.h"
#include "server/shard/replica/replica_view.h"
#include "server/shard/transactions/exported_result.h"
#include "server/shard/transactions/key_copy.h"
#include "server/table/key_positions.h"
#include "server/table/router.h"

namespace capstan {
namespace {

// The number of a branch's record until it commits. It is above every real one, so it need not change while other
// records are proposed.
constexpr uint64_t kProvisionalNumber = uint64_t{1} << 47;

// Another shard's key must count as missing unless a guest has brought it. During a split or merge this shard may still
// store such a key, so the write set removes it for the time of the command.
std::vector<std::string_view> outdated_copies(CommandParts& parts, const Call& call, std::span<const GuestKey> guests) {
  std::vector<std::string_view> names;
  if (call.router == nullptr || call.database >= kUserDatabases || call.spec->scope == Scope::kConnection) return names;
  const auto add_if_stored = [&](std::string_view name) {
    if (call.router->shard_of(name) == parts.shard.id) return;
    if (parts.evaluation.effects().find(call.database, name) != nullptr) return;
    if (!parts.shard.keyspace->slots().at(call.database, slot_of(name)).empty() ||
        ReplicaView(parts.shard).has_pending_write(call.database, name))
      names.push_back(name);
  };
  for (const GuestKey& guest : guests) add_if_stored(guest.name);
  for_each_key(*call.spec, call.args, [&](size_t i) { add_if_stored(call.args[i]); });
  return names;
}

}  // namespace

LockGrant lock_keys_of(const Call& call, ShardId shard, LockTable& table, LockOwner& owner, bool only_reads) {
  const CommandSpec& spec = *call.spec;
  const LockMode mode = (spec.flags & kWrite) != 0 && !only_reads ? LockMode::kExclusive : LockMode::kShared;
  if (spec.is(kSpansKeyspace)) {
    const bool all = spec.is(kSpansDatabases);
    return table.acquire(all ? LockTarget::everything() : LockTarget::whole_database(call.database), mode, owner);
  }
  if (spec.scope == Scope::kConnection) return LockGrant::kGranted;
  LockGrant worst = LockGrant::kGranted;
  for_each_key(spec, call.args, [&](size_t i) {
    const bool is_here = call.database >= kUserDatabases || call.router->shard_of(call.args[i]) == shard;
    if (worst != LockGrant::kDie && is_here) worst = std::max(worst, table.acquire(call.key(i), mode, owner));
  });
  return worst;
}

bool has_writes(const WriteSet& writes) { return !writes.effects.empty() || has_messages(writes.events); }

OpenBranch::OpenBranch(CommandParts& parts, Branch& branch)
    : parts_(parts), evaluation_(parts.evaluation), branch_(branch) {
  const Dot dot{parts_.shard.log, kProvisionalNumber};
  Clock context = parts_.records.next_strong_context();
  context.set(dot.log, dot.number - 1);
  if (branch_.writes) {
    evaluation_.resume(std::move(*branch_.writes), dot, context);
    evaluation_.changes().restore(std::move(branch_.collections));
  } else {
    evaluation_.begin(true, branch_.timestamp.ms(), {dot, branch_.timestamp, context});
  }
  evaluation_.rows().read_at_once(true);
  CHECK(evaluation_.effects().record().hlc == branch_.timestamp, "transactions rule 9: all calls have one timestamp");
  parts_.lock_gate.set_branch(this);
}

OpenBranch::~OpenBranch() {
  parts_.lock_gate.set_branch(nullptr);
  evaluation_.rows().read_at_once(false);
  if (!branch_.locks.disturbed()) {
    branch_.seen = evaluation_.effects().record().context;
    branch_.seen_index = parts_.shard.keyspace->meta().applied()[parts_.shard.log];
  }
  branch_.collections = evaluation_.changes().take_keys_with_many_changes();
  branch_.writes = evaluation_.suspend();
  for (std::shared_ptr<ChangedCollection>& collection : slow_to_free_) {
    if (collection.use_count() == 1) free_in_background(std::move(collection));
    collection.reset();
  }
}

bool OpenBranch::try_lock(Call call) {
  call.translate(evaluation_.numbers().current());
  return lock_keys_of(call, parts_.shard.id, evaluation_.locks(), branch_.locks) == LockGrant::kGranted &&
         !parts_.lock_gate.awaits_bulk_write(call);
}

Outcome OpenBranch::run(Call& call, std::span<const GuestKey> guests, const std::optional<ExportedKey>& exports) {
  const auto covers_everything = [](const std::unique_ptr<Lock>& lock) { return !lock->target().database; };
  CHECK(!call.spec->is(kSwapsDatabases) || std::ranges::any_of(branch_.locks.locks(), covers_everything),
        "database numbers rule 1: SWAPDB locks all databases");
  if (branch_.run_limits && !branch_.run_limits->admits(call)) return Outcome::kWait;
  router_ = call.router;
  call.translate(evaluation_.numbers().current());
  if (call.nested_state != nullptr && prepares_keys(call)) return Outcome::kAgain;
  const size_t first_event = evaluation_.events().size();
  const size_t clears = evaluation_.effects().record().clears.size();
  Outcome outcome = Outcome::kWait;
  if (!branch_.guests.empty() || install_guests(call, guests)) {
    outcome = exports ? run_and_export(call, {evaluation_.numbers().current().stored(exports->database),
                                              call.args[exports->position]})
                      : run_command(call);
  }
  // The first clear of a database moves the write set's other keys.
  if (evaluation_.effects().record().clears.size() != clears) branch_.locked_effects = 0;
  if (outcome == Outcome::kAgain) return outcome;
  ++parts_.shard.stats.spanning_commands;
  if (outcome == Outcome::kFetch) evaluation_.events().resize(first_event);
  if (outcome == Outcome::kDone && !branch_.guests.empty() && !branch_.large_guests.empty()) {
    branch_.large_guests.clear();
    evaluation_.memory().details().guest_bytes = 0;
  }
  if (exports) branch_.guests.insert(call.args[exports->position]);
  if (!branch_.guests.empty()) remove_foreign_keys(first_event);
  branch_.bulk_writes.after_command(call, evaluation_.effects());
  const bool interrupted = parts_.lock_gate.take_interrupted();
  return interrupted || !lock_new_effects() ? Outcome::kWait : outcome;
}

Outcome OpenBranch::run_command(Call& call) {
  KeyView::Guests large;
  for (auto& [name, guest] : branch_.large_guests) {
    if (branch_.guests.contains(name)) large.emplace(name, &guest.show(evaluation_.keyspace()));
  }
  const size_t first_event = evaluation_.events().size();
  const Effects::KeptMark mark = evaluation_.effects().kept_mark();
  const ExpiredCounts expired = evaluation_.expired();
  evaluation_.view().set_guests(large.empty() ? nullptr : &large);
  evaluation_.set_branch(this);
  branch_.has_run_write |= (call.spec->flags & kWrite) != 0 && !parts_.records.read_only();
  const Outcome outcome = CommandRunner(parts_).run_nested(call);
  evaluation_.set_branch(nullptr);
  evaluation_.view().set_guests(nullptr);
  if (outcome == Outcome::kAgain) forget_paused_run(first_event, mark, expired);
  return outcome;
}

// ---- work in slices

// Returns true if it has done a slice of what the command would otherwise do in one step, to read keys that the
// transaction has changed much.
bool OpenBranch::prepares_keys(const Call& call) try {
  if (branch_.bulk_writes.unstage_for(call, evaluation_)) return true;
  if ((call.spec->flags & kFast) != 0 || call.bulk_threshold == 0 || call.spec->scope == Scope::kConnection)
    return false;
  bool works = false;
  for_each_key(*call.spec, call.args, [&](size_t i) {
    const std::shared_ptr<ChangedCollection> changed = evaluation_.changes().cached_collection(call.key(i));
    if (works || !changed || changed->changes() <= call.bulk_threshold) return;
    // A script's memory is counted on its own thread.
    if (changed->changes() > kSlowToFree && call.nested_state == &branch_.progress.command)
      slow_to_free_.push_back(changed);
    works =
        !call.spec->is(kIgnoresElements) && evaluation_.view().load(call.key(i)).changed == changed.get() &&
        changed->elements().build_orders(std::max<uint64_t>(bulk_chunk_elements(call.bulk_threshold), kCachedChanges));
  });
  return works;
} catch (const lmdb_store::DamagedData&) {
  evaluation_.note_damage(Damage::kInWrite);
  return false;
}

// The next run repeats everything but the removal of expired keys.
void OpenBranch::forget_paused_run(size_t first_event, const Effects::KeptMark& mark, ExpiredCounts expired) {
  const auto is_repeated = [](const Event& event) { return !event.name.ends_with("expired") && event.name != "del"; };
  std::vector<Event>& events = evaluation_.events();
  events.erase(std::remove_if(events.begin() + static_cast<ptrdiff_t>(first_event), events.end(), is_repeated),
               events.end());
  evaluation_.lookups().take();
  if (evaluation_.expired().keys == expired.keys && evaluation_.expired().fields == expired.fields)
    evaluation_.effects().free_kept_since(mark);
}

// ---- locks on keys that the arguments do not name

void OpenBranch::check(const KeyRef& key) {
  if (key.database >= kUserDatabases || is_foreign(key)) return;
  if (evaluation_.locks().acquire(key, LockMode::kShared, branch_.locks) != LockGrant::kGranted) throw KeyBusy();
}

// Even a read may write: it removes an expired key, or the losers among siblings.
bool OpenBranch::lock_new_effects() {
  const Record& record = evaluation_.effects().record();
  if (branch_.locked_effects > record.keys.size()) branch_.locked_effects = 0;
  for (; branch_.locked_effects < record.keys.size(); ++branch_.locked_effects) {
    const KeyEffect& effect = record.keys[branch_.locked_effects];
    if (effect.database >= kUserDatabases) continue;
    const KeyRef key(effect.database, effect.key);
    if (evaluation_.locks().acquire(key, LockMode::kExclusive, branch_.locks) != LockGrant::kGranted) return false;
  }
  return true;
}

// ---- keys of other shards

bool OpenBranch::is_foreign(const KeyRef& key) const {
  return router_ != nullptr && router_->shard_of(key.name) != parts_.shard.id;
}

bool OpenBranch::is_readable(const KeyRef& key) {
  if (!is_foreign(key) || branch_.guests.contains(key.name)) return true;
  missing_keys_.emplace_back(key.name);
  return false;
}

bool OpenBranch::install_guests(const Call& call, std::span<const GuestKey> guests) try {
  for (const GuestKey& guest : guests) {
    const KeyRef key(call.database, evaluation_.keep(guest.name));
    if (!is_foreign(key) || !branch_.guests.insert(key.name).second) return false;
    if (guest.copy != kLargePrefix) branch_.large_guests.erase(guest.name);
    if (!branch_.large_guests.contains(key.name) && !install_key_copy(evaluation_, key, evaluation_.keep(guest.copy)))
      return false;
  }
  for (const std::string_view name : outdated_copies(parts_, call, guests)) {
    const auto [kept, is_no_guest] = branch_.guests.insert(name);
    if (is_no_guest) branch_.large_guests.erase(std::string(name));
    if (!branch_.large_guests.contains(name)) evaluation_.changes().remove({call.database, *kept});
  }
  return true;
} catch (const lmdb_store::DamagedData&) {
  evaluation_.note_damage(Damage::kInWrite);
  return false;
}

// The destination's shard may want events that this one does not.
Outcome OpenBranch::run_and_export(Call& call, const KeyRef& destination) {
  if (destination.database != call.database) evaluation_.changes().remove(destination);  // see outdated_copies()
  Notifier& notifier = evaluation_.notifier();
  std::vector<Event>& events = evaluation_.events();
  const auto first_event = static_cast<ptrdiff_t>(events.size());
  const uint32_t wanted = notifier.classes();
  notifier.set_classes(wanted | ~static_cast<uint32_t>(EventClass::kKeyMiss));
  const Outcome outcome = run_command(call);
  notifier.set_classes(wanted);
  ExportedResult result{.reply = std::string(call.reply().out().view())};
  for (const Event& event : std::span(events.begin() + first_event, events.end())) {
    if (event.key == destination.name && event.event_class != EventClass::kKeyMiss) result.event = event.name;
  }
  const auto is_unwanted = [&](const Event& event) { return !notifier.wants(event.event_class); };
  events.erase(std::remove_if(events.begin() + first_event, events.end(), is_unwanted), events.end());
  if (outcome != Outcome::kDone || result.reply.starts_with('-')) return outcome;
  if (const std::unique_ptr<BulkStaging> rest = branch_.bulk_writes.take(destination.name)) result.take_chunks(*rest);
  std::optional<std::string> copy = copy_whole_key(evaluation_, destination);
  if (!copy) return Outcome::kWait;
  result.copy = std::move(*copy);
  call.reply().out().clear();
  call.reply().raw(result.encode());
  return outcome;
}

// Their own shards write them and report their events.
void OpenBranch::remove_foreign_keys(size_t first_event) {
  const auto& names = branch_.guests;
  Effects& effects = evaluation_.effects();
  size_t first = effects.record().keys.size();
  for (const std::string_view name : names) {
    for (Database database = 0; database < kUserDatabases; ++database) {
      if (const KeyEffect* const effect = effects.find(database, name))
        first = std::min(first, static_cast<size_t>(effect - effects.record().keys.data()));
    }
  }
  effects.forget(
      first, [&](const KeyEffect& effect) { return effect.database < kUserDatabases && names.contains(effect.key); });
  ChangedKeys::Cache own = evaluation_.changes().take_keys_with_many_changes();
  evaluation_.drop_caches();
  evaluation_.changes().restore(std::move(own));
  std::vector<Event>& events = evaluation_.events();
  const auto is_of_guest = [&](const Event& event) { return names.contains(event.key); };
  events.erase(std::remove_if(events.begin() + static_cast<ptrdiff_t>(first_event), events.end(), is_of_guest),
               events.end());
  branch_.guests.clear();
}

}  // namespace capstan
