#include "server/execution/resharding/slot_use.h"

#include "server/table/command_info.h"
#include "server/table/key_positions.h"

namespace capstan {

SlotUse SlotUse::of(const Task& task, SlotRange slots) {
  SlotUse use(slots);
  task.for_each_command([&use](const CommandSpec& spec, Database, Router::Words words) { use.add(spec, words); });
  use.add_watched(task.watched_keys());
  if (task.spans) use.set_spans();
  return use;
}

void SlotUse::add(const CommandSpec& spec, Router::Words words) {
  if (spec.key_use == kNotKey) return;
  only_reads_ &= spec.scope == Scope::kConnection ? !has_keys(spec) : (spec.flags & kReadonly) != 0;
  uses_every_shard_ |= spec.scope == Scope::kEveryShard;
  uses_whole_shard_ |= (spec.flags & (kScripting | kChangeFeed)) != 0 || spec.is(kReadsPatterns);
  if ((spec.flags & kChangeFeed) != 0) return;  // its key only selects the shard
  for_each_key(spec, words, [&](size_t key) { names_key_ = names_key_ || slots_.contains(slot_of(words[key])); });
}

void SlotUse::add_watched(std::span<const WatchedKey> keys) {
  for (const WatchedKey& key : keys) names_key_ = names_key_ || slots_.contains(slot_of(key.name));
  only_reads_ &= keys.empty();
}

bool SlotUse::is_plain_local_read(const Consistency& consistency) const {
  return consistency.level == Level::kLocal && consistency.is_basic() && !consistency.read.is_set() && only_reads_ &&
         !uses_whole_shard_ && !uses_every_shard_;
}

Result<Router::Route> route_of(const Task& task, const Router& router) {
  // Any shard with slots may be the home of a run.
  if (task.is_run()) return Router::Route{router.table().slots_of(task.shard).size() != 0 ? task.shard : 0, {}, true};
  Router::TransactionRoute route(router);
  bool follows_keys = task.spans || task.as<Transaction>() != nullptr || !task.watched_keys().empty();
  task.for_each_command([&](const CommandSpec& spec, Database, Router::Words words) {
    if ((spec.flags & kChangeFeed) != 0 || spec.scope == Scope::kConnection) return;
    route.add(spec, words);
    for_each_key(spec, words, [&](size_t) { follows_keys = true; });
  });
  for (const WatchedKey& key : task.watched_keys()) route.add_key(key.name);
  if (!follows_keys) return Router::Route{task.shard};
  return route.route(task.options.confined ? Router::Reach::kOneShard : Router::Reach::kStrong);
}

}  // namespace capstan
