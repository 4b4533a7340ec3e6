#include "server/client/redirector.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "server/client/client_context.h"

namespace capstan {
namespace {

bool spans_keyspace(const CommandSpec& spec) {
  // Cluster clients send FUNCTION LOAD, DELETE and RESTORE to every master, and a shard refuses the repetition.
  if ((spec.flags & (kScripting | kWrite | kMayReplicate)) == (kScripting | kWrite)) return true;
  return spec.is(kSpansKeyspace);
}

}  // namespace

Redirector::Redirector(ClientContext& context, std::function<void()> resume)
    : context_(context), resume_(std::move(resume)) {
  adopt_slot_table(context.slot_table());
}

void Redirector::adopt_slot_table(const SlotTable& table) {
  shards_.resize(std::max<size_t>(shards_.size(), table.open_ids().back() + 1), {{}, monotonic_ms()});
}

void Redirector::set_route(ShardId shard, Route route) {
  if (shards_.size() <= shard) shards_.resize(shard + 1);  // its owner may have got the new table first
  shards_[shard] = {std::move(route), context_.turn().monotonic_now_ms()};
  std::erase(long_leaderless_, shard);
  resume_waiting();
}

int64_t Redirector::route_age_ms(ShardId shard) const {
  return context_.turn().monotonic_now_ms() - shards_[shard].since_ms;
}

void Redirector::tick() {
  long_leaderless_.clear();
  for (const ShardId shard : context_.slot_table().ids()) {
    if (leader_of(shard).empty() && route_age_ms(shard) > context_.settings().strong_timeout_ms)
      long_leaderless_.push_back(shard);
  }
  resume_waiting();
}

void Redirector::resume_waiting() {
  if (std::exchange(has_waiting_, false)) resume_();
}

bool Redirector::covers(ShardId shard) const { return context_.slot_table().size() == 1 || leads(shard); }

bool Redirector::covers(const Publication& publication) const {
  const std::string_view channel = publication.channel;
  const bool key_in_channel = channel.starts_with("__keyspace@");
  if (!key_in_channel && !channel.starts_with("__keyevent@")) return true;
  const std::string_view key = key_in_channel ? channel.substr(channel.find(':') + 1) : publication.message;
  return covers(context_.router().shard_of(key));
}

Redirector::Verdict Redirector::check(const Session& session, const CommandSpec& spec,
                                      std::span<const std::string_view> words, const BasicConsistency& consistency) {
  if (spans_keyspace(spec)) {
    // No node would report the keys of a shard without a leader.
    for (const ShardId shard : context_.slot_table().ids()) {
      if (!covers(shard) && shards_[shard].route.leader.empty()) return without_leader(shard, consistency);
    }
    return {};
  }
  if (spec.key_use == kNotKey) return {};  // shard channels reach every node
  const std::optional<Router::Location> key = context_.router().locate_first_key(spec, words);
  return key ? check_key(session, spec, *key, consistency) : Verdict{};
}

Redirector::Verdict Redirector::check_key(const Session& session, const CommandSpec& spec, Router::Location key,
                                          const BasicConsistency& consistency) {
  const auto [slot, shard] = key;
  const Route& route = shards_[shard].route;
  if (route.leads) return {};
  if (route.has_replica && session.has(kLocalReads) && (spec.flags & kReadonly) != 0) return {};
  // After MOVED a client would repeat the transaction on another connection, without the WATCH.
  if (!session.watched.empty() && context_.router().shard_of(session.watched.keys().front().name) == shard) return {};
  const std::string address = route.leader.empty() ? std::string() : address_of_(route.leader, session.tls);
  if (!address.empty()) return {.error = "MOVED " + std::to_string(slot) + " " + address};
  return consistency.level == Level::kStrong ? without_leader(shard, consistency) : Verdict{};
}

// The timeout counts from the loss of the leader, so a long outage fails commands at once.
Redirector::Verdict Redirector::without_leader(ShardId shard, const BasicConsistency& consistency) {
  const int64_t timeout_ms =
      consistency.timeout_ms < 0 ? context_.settings().strong_timeout_ms : consistency.timeout_ms;
  if (route_age_ms(shard) >= timeout_ms) return {.error = "CLUSTERDOWN no leader for shard " + std::to_string(shard)};
  has_waiting_ = true;
  return {.wait = true};
}

void Redirector::narrow(const CommandSpec& spec, std::vector<Part>& parts) const {
  if (spans_keyspace(spec)) context_.router().narrow(spec, parts, [this](ShardId shard) { return covers(shard); });
}

bool Redirector::scans_all_shards(const Session& session, const CommandSpec& spec) const {
  return session.library.has(Quirk::kScansAtReplicas) && spec.join == Join::kCursor &&
         std::ranges::none_of(context_.slot_table().ids(), [this](ShardId id) { return leads(id); });
}

bool Redirector::scans_once(const CommandSpec& spec, const Consistency& consistency) const {
  return consistency.id && spec.is(kSpansKeyspace) && (spec.flags & kWrite) == 0;
}

// A cluster client sends the same request to every master, so each node's reply is remembered separately.
void Redirector::narrow(Task& task) const {
  if (!scans_once(*task.spec, task.consistency)) return;
  task.options.confined = false;
  if (const auto& cluster = context_.settings().cluster) task.consistency.id->client += '\0' + cluster->me;
  task.spanning.edit().covered_slots = std::make_unique<std::vector<SlotRange>>();
  for (const ShardId shard : context_.slot_table().ids()) {
    if (covers(shard)) task.spanning->covered_slots->push_back(context_.slot_table().slots_of(shard));
  }
}

}  // namespace capstan
