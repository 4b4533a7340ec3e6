#include "server/admin/local_master.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <iterator>

#include "base/hash.h"
#include "server/acl/users.h"
#include "server/admin/node_report.h"
#include "server/admin/sentinel_view.h"
#include "server/admin/served_levels.h"
#include "server/client/access_control.h"
#include "server/client/pubsub/pubsub.h"
#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/node/sentinel/leader_watch.h"
#include "server/node/worker/worker.h"

namespace capstan {

bool has_local_master(const Session& session) {
  return session.user_level != nullptr && session.host.settings().cluster &&
         worker_of(session).leader_watch().local_users().contains(session.user->name());
}

const LocalMaster::Users& LocalMaster::current_users() const { return worker_.leader_watch().local_users(); }

// After the cut, the users stay until there is a leader to send them to.
bool LocalMaster::is_cut_off() const {
  return std::ranges::contains(worker_.host().long_leaderless_shards(), kSentinelShard) &&
         (!current_users().empty() || worker_.executor().shards().lacks_majority(kSentinelShard));
}

void LocalMaster::review() {
  if (is_reviewing_ || worker_.node().shutting_down() || (current_users().empty() && !is_cut_off())) return;
  is_reviewing_ = true;
  gather_shard_statuses(worker_, [this](const std::vector<ShardStatus>& shards) {
    is_reviewing_ = false;
    const Users users = is_cut_off() ? choose_users(topology_of(worker_, shards)) : Users();
    if (users != current_users()) switch_to(users, shards);
  });
}

// Any client may use the keys of a pattern. If the node cannot serve those, the client is better off at the leader.
LocalMaster::Users LocalMaster::choose_users(const Topology& topology) const {
  const Settings& settings = worker_.settings();
  for (const LevelPolicy::Rule& rule : settings.levels.patterns()) {
    if (!serves_weak_level(rule.consistency, topology, settings)) return {};
  }
  Users users;
  for (const auto& [name, user] : worker_.host().access().users()) {
    if (user->level() != nullptr && serves_weak_level(*user->level(), topology, settings)) users.insert(name);
  }
  return users;
}

// The workers get the set before the events, so a client that hears an event and then asks gets the new answer.
void LocalMaster::switch_to(const Users& users, const std::vector<ShardStatus>& shards) {
  const Users before = current_users();
  const auto adopt = [users](Worker& worker) { worker.leader_watch().local_users() = users; };
  adopt(worker_);
  for (unsigned i = 1; i < worker_.host().workers(); ++i) worker_.post(i, adopt);
  announce(before, topology_of(worker_, shards, false), false);
  if (worker_.settings().has_tls_port()) announce(before, topology_of(worker_, shards, true), true);
}

void LocalMaster::announce(const Users& before, const Topology& topology, bool tls) const {
  const auto master_for = [&](bool is_local) {
    const SentinelView view(topology, worker_.settings(), {.tls = tls, .has_local_master = is_local});
    return absl::StrCat(view.master().host, " ", view.master().port);
  };
  if (master_for(true) == master_for(false)) return;
  std::vector<std::string> changed;
  std::ranges::set_symmetric_difference(before, current_users(), std::back_inserter(changed));
  for (const std::string& user : changed) {
    const bool is_local = current_users().contains(user);
    const std::string message =
        absl::StrCat(worker_.settings().master_name(), " ", master_for(!is_local), " ", master_for(is_local));
    const Publication event{.channel = "+switch-master",
                            .message = message,
                            .sentinel_event = true,
                            .for_tls = tls,
                            .only_user = hash64(user)};
    worker_.pubsub().publish({&event, 1}, PubSub::Reach::kNode);
  }
}

}  // namespace capstan
