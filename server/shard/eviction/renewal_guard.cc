#include "server/shard/eviction/renewal_guard.h"

#include "base/clock.h"
#include "base/mutant.h"
#include "server/replication/history/log_history.h"

namespace capstan {

// Weak writes, and the reports of them, may take this long to arrive without any backlog.
constexpr int64_t kUsualLagMs = 1000;

std::optional<Clock> RenewalGuard::absent_sites(const PreferenceList& nodes, size_t& count) const {
  const consensus::Group& group = shard_.member->group();
  std::map<std::string_view, Clock> sites;
  std::set<std::string_view> present{nodes.data_centre(nodes.self())};
  std::set<std::string_view> may_have_renewals;
  for (const consensus::Member& replica : group.configuration().members()) {
    const std::optional<NodeIndex> node = nodes.find(replica.node);
    if (!node) continue;
    const consensus::Progress* const progress = group.progress(replica.id);
    const bool is_silent =
        group.leads() && !shard_.member->has_heard(replica.id, boot_ns() - group.election_timeout_min());
    if (nodes.connected(*node) && !nodes.failed(*node) && !is_silent) present.insert(nodes.data_centre(*node));
    if (!shard_.member->writers().exchange().has_stopped_cleanly(replica.node) ||
        is_mutant(RenewalMutant::kIgnoresStops))
      may_have_renewals.insert(nodes.data_centre(*node));
    Clock& held = sites[nodes.data_centre(*node)];
    held.merge(shard_.member->history().position_of(replica.node));
    held.merge(shard_.member->writers().held_by(replica.node));
    if (progress != nullptr) held.set(shard_.log, std::max(held[shard_.log], progress->match()));
    for (const Dot& end : shard_.member->writers().held().without_retired()) {
      if (shard_.member->writers().exchange().node_of(end.log) == replica.node) held.set(end.log, INT64_MAX);
    }
  }
  std::optional<Clock> shared;
  for (auto& [site, clock] : sites) {
    if (present.contains(site) || !may_have_renewals.contains(site)) continue;
    if (shared) clock.intersect(*shared);
    shared = clock;
    ++count;
  }
  return shared;
}

void RenewalGuard::watch(const PreferenceList& nodes, int64_t timeout_ms, int64_t now_ms) {
  constexpr int64_t kIntervalMs = 50;
  const bool leads = shard_.member->serves();
  if (std::exchange(has_led_, leads) == leads && std::abs(now_ms - watched_ms_) < kIntervalMs) return;
  watched_ms_ = now_ms;
  watch_backlogs(nodes, timeout_ms, now_ms);
  if (nodes.spans_data_centres() || cut_) watch_cut(nodes, timeout_ms, now_ms);
}

void RenewalGuard::watch_backlogs(const PreferenceList& nodes, int64_t timeout_ms, int64_t now_ms) {
  const GroupMember& member = *shard_.member;
  Clock held;
  for (NodeIndex node = 0; node < nodes.homes(); ++node) {
    if (nodes.connected(node) && !nodes.failed(node)) held.merge(member.writers().held_by(nodes.name(node)));
  }
  held = held.ahead_of(shard_.keyspace->meta().applied());
  reported_.intersect(held);
  if (member.has_applied(reported_)) {
    applied_ms_ = member.has_applied(held) ? now_ms : reported_ms_;
    reported_ = std::move(held);
    reported_ms_ = now_ms;
  }
  applied_ms_ = std::max(applied_ms_, now_ms - timeout_ms);
  lags_ = now_ms - applied_ms_ > kUsualLagMs && !is_mutant(RenewalMutant::kIgnoresBacklogs);
}

void RenewalGuard::watch_cut(const PreferenceList& nodes, int64_t timeout_ms, int64_t now_ms) {
  constexpr int64_t kReportsMs = 3000;  // for the links to return, and the replicas to say what they hold
  const GroupMember& member = *shard_.member;
  size_t absent = 0;
  if (const std::optional<Clock> shared = absent_sites(nodes, absent)) {
    if (!cut_) has_given_up_ = is_mutant(RenewalMutant::kSparesNothing);
    Cut& cut = cut_ ? *cut_ : cut_.emplace(Cut{now_ms, *shared, now_ms});
    if (cut.healed_ms) cut = {cut.began_ms, *shared, now_ms};
    if (std::exchange(cut.absent_sites, absent) != absent) cut.shared.intersect(*shared);
  } else if (cut_ && !cut_->healed_ms) {
    cut_->healed_ms = now_ms;
  } else if (cut_ && !cut_->backlog && std::abs(now_ms - *cut_->healed_ms) >= kReportsMs) {
    Clock& backlog = cut_->backlog.emplace();
    for (NodeIndex node = 0; node < nodes.homes(); ++node) {
      if (nodes.connected(node)) backlog.merge(member.writers().held_by(nodes.name(node)));
    }
  }
  if (cut_ && cut_->backlog && member.has_applied(*cut_->backlog)) cut_.reset();
  is_active_ = cut_ && !has_given_up_ && std::max<int64_t>(now_ms - cut_->began_ms, 0) < timeout_ms;
}

bool RenewalGuard::spares(const KeyRef& key, int64_t now_ms) const {
  return is_active_ && cut_ && may_be_renewed(key, *cut_, INT64_MIN, now_ms);
}

// A connected replica gets all of this one's records.
bool RenewalGuard::awaits_backlog(const KeyRef& key, int64_t now_ms) const {
  return lags_ && may_be_renewed(key, {.shared = shard_.keyspace->meta().applied()}, applied_ms_ - kUsualLagMs, now_ms);
}

// A site that creates the key anew removes only what it has. So any other value must go now, or it would come back,
// unless it is a string that the new one outlives.
bool RenewalGuard::may_be_renewed(const KeyRef& key, const Cut& cut, int64_t since_ms, int64_t now_ms) const try {
  if (key.database >= kUserDatabases) return false;
  lmdb_store::Keyspace& keyspace = *shard_.keyspace;
  const lmdb_store::TableRow* const row = keyspace.rows().find(key.database, key.name, key.hash, true).row;
  if (row == nullptr) return false;
  const int64_t expire_at_ms = keyspace.reader().info(*row, now_ms).expire_at_ms;
  if (!has_passed(expire_at_ms, now_ms) || expire_at_ms < since_ms) return false;
  const auto is_weak = [](const Versions& ttl) { return !ttl[winner(ttl)].dot.log.agreed(); };
  const auto is_shared = [&shared = cut.shared](const Dot& dot) {
    return shared.covers(dot) || is_mutant(RenewalMutant::kSparesUnseenElements);
  };
  if (lmdb_store::StringForm form; parse_string_form(row->payload(), form)) {
    const bool is_outlived = !form.has(lmdb_store::kShapeAmended) && form.hlc.ms() <= cut.last_lost_ms;
    return !keyspace.logs().at(form.ttl_dot.log).agreed() &&
           (is_outlived || is_shared({keyspace.logs().at(form.dot.log), form.dot.number}));
  }
  if (lmdb_store::CollectionForm form; parse_collection_form(row->payload(), form) && form.large) {
    return form.has_ttl && is_weak(versions_of(form.ttl, keyspace.logs())) &&
           form.covered_by(cut.shared, keyspace.logs());
  }
  KeyState state;
  keyspace.reader().decode_now(*row, state);
  return std::ranges::all_of(state.elements(), [&](const ElementState& each) {
    return each.kind == ElementKind::kTtl ? is_weak(each.versions)
                                          : std::ranges::all_of(each.versions, is_shared, &Version::dot);
  });
} catch (const lmdb_store::DamagedData&) {
  return false;
}

}  // namespace capstan
