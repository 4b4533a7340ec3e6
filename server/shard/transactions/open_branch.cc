#include "server/shard/transactions/open_branch.h"

#include <algorithm>

#include "base/check.h"
#include "server/shard/commands/command_parts.h"
#include "server/shard/commands/command_runner.h"
#include "server/shard/replica/replica_view.h"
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

LockGrant lock_keys_of(const Call& call, ShardId shard, LockTable& table, LockOwner& owner) {
  const CommandSpec& spec = *call.spec;
  const LockMode mode = (spec.flags & kWrite) != 0 ? LockMode::kExclusive : LockMode::kShared;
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

bool has_writes(const WriteSet& writes) {
  const auto is_message = [](const Event& event) { return event.event_class >= EventClass::kMessage; };
  return !writes.effects.empty() || std::ranges::any_of(writes.events, is_message);
}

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
  branch_.collections = evaluation_.changes().take_collections_with_many_changes();
  branch_.writes = evaluation_.suspend();
}

bool OpenBranch::try_lock(Call call) {
  call.translate(evaluation_.numbers().current());
  return lock_keys_of(call, parts_.shard.id, evaluation_.locks(), branch_.locks) == LockGrant::kGranted &&
         !parts_.lock_gate.awaits_bulk_write(call);
}

Outcome OpenBranch::run(Call& call, std::span<const GuestKey> guests) {
  const auto covers_everything = [](const std::unique_ptr<Lock>& lock) { return !lock->target().database; };
  CHECK(!call.spec->is(kSwapsDatabases) || std::ranges::any_of(branch_.locks.locks(), covers_everything),
        "database numbers rule 1: SWAPDB locks all databases");
  if (branch_.run_limits && !branch_.run_limits->admits(call)) return Outcome::kWait;
  router_ = call.router;
  call.translate(evaluation_.numbers().current());
  const size_t first_event = evaluation_.events().size();
  Outcome outcome = Outcome::kWait;
  if (install_guests(call.database, guests)) {
    for (const std::string_view name : outdated_copies(parts_, call, guests)) {
      evaluation_.effects().remove(call.database, *guests_.insert(name).first);
      evaluation_.drop_caches();
    }
    evaluation_.set_foreign_keys(call.confined ? nullptr : this);
    outcome = CommandRunner(parts_).run_nested(call);
    ++parts_.shard.stats.spanning_commands;
    evaluation_.set_foreign_keys(nullptr);
  }
  if (outcome == Outcome::kFetch) evaluation_.events().resize(first_event);
  if (!guests_.empty()) remove_guests(call.database, first_event);
  const bool interrupted = parts_.lock_gate.take_interrupted();
  return interrupted || !lock_new_effects() ? Outcome::kWait : outcome;
}

// ---- locks on keys that the arguments do not name

void OpenBranch::check(const KeyRef& key) {
  if (key.database >= kUserDatabases || is_foreign(key)) return;
  if (evaluation_.locks().acquire(key, LockMode::kShared, branch_.locks) != LockGrant::kGranted) throw KeyBusy();
}

// Even a read may write: it removes an expired key, or the losers among siblings.
bool OpenBranch::lock_new_effects() {
  const Record& record = evaluation_.effects().record();
  if (!record.clears.empty() || branch_.locked_effects > record.keys.size()) branch_.locked_effects = 0;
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
  if (!is_foreign(key) || guests_.contains(key.name)) return true;
  missing_keys_.emplace_back(key.name);
  return false;
}

bool OpenBranch::install_guests(Database database, std::span<const GuestKey> guests) try {
  return std::ranges::all_of(guests, [&](const GuestKey& guest) {
    const KeyRef key(database, evaluation_.keep(guest.name));
    return is_foreign(key) && guests_.insert(key.name).second &&
           install_key_copy(evaluation_, key, evaluation_.keep(guest.copy));
  });
} catch (const lmdb_store::DamagedData&) {
  evaluation_.note_damage(Damage::kInWrite);
  return false;
}

// The guests' own shards write them and report their events.
void OpenBranch::remove_guests(Database database, size_t first_event) {
  const auto is_guest = [&](Database in, std::string_view name) { return in == database && guests_.contains(name); };
  evaluation_.effects().forget([&](const KeyEffect& effect) { return is_guest(effect.database, effect.key); });
  evaluation_.drop_caches();
  std::vector<Event>& events = evaluation_.events();
  const DatabaseMap map = evaluation_.numbers().current();
  const auto kept = std::remove_if(events.begin() + static_cast<ptrdiff_t>(first_event), events.end(),
                                   [&](const Event& event) { return is_guest(map.stored(event.database), event.key); });
  events.erase(kept, events.end());
  guests_.clear();
}

}  // namespace capstan
