// A data centre that is cut off may renew TTLs, and the removal of those keys would undo that. So the background expiry
// spares them until that site's writes are applied (docs/internals/model.md, "Expiry"). Every replica follows the cut,
// because it may become the leader. A site whose nodes have shut down renews nothing, so it does not count as cut off.
// Belongs to the shard's worker.
//
// A renewal may also be in the backlog of a connected replica. So the guard tracks up to which time this replica has
// applied the others' writes.
#pragma once

#include "quorum/quorums/preference_list.h"
#include "server/eval/key_ref.h"
#include "server/shard/shard_state.h"

namespace capstan {

enum class RenewalMutant : uint8_t { kNone, kSparesNothing, kSparesUnseenElements, kIgnoresStops, kIgnoresBacklogs };

class RenewalGuard {
 public:
  explicit RenewalGuard(ShardState& shard) : shard_(shard) {}

  // Once per loop iteration. `timeout_ms` is renewal-timeout. Precondition: the node has a replica.
  void watch(const PreferenceList& nodes, int64_t timeout_ms, int64_t now_ms);
  // Spares no key for the rest of this cut.
  void give_up() {
    is_active_ = lags_ = false;
    has_given_up_ = cut_.has_value();
  }
  bool is_active() const { return is_active_; }
  // Keys are spared, and the site has not returned yet.
  bool awaits_site() const { return is_active_ && cut_ && !cut_->healed_ms; }
  bool spares(const KeyRef& key, int64_t now_ms) const;
  // This replica lacks writes that a connected one has had for some time.
  bool lags() const { return lags_; }
  // Whether those writes may renew the key, which has expired.
  bool awaits_backlog(const KeyRef& key, int64_t now_ms) const;

 private:
  struct Cut {
    int64_t began_ms = 0;
    Clock shared;              // the absent sites have at least these records
    int64_t last_lost_ms = 0;  // later than began_ms if the link flaps
    size_t absent_sites = 0;
    std::optional<int64_t> healed_ms = {};
    std::optional<Clock> backlog = {};
  };

  void watch_backlogs(const PreferenceList& nodes, int64_t timeout_ms, int64_t now_ms);
  void watch_cut(const PreferenceList& nodes, int64_t timeout_ms, int64_t now_ms);
  // Whether the key has a weakly written TTL that ended between the two times, and can be kept during that cut.
  bool may_be_renewed(const KeyRef& key, const Cut& cut, int64_t since_ms, int64_t now_ms) const;
  // What the unreachable sites have; nullopt if there are none.
  std::optional<Clock> absent_sites(const PreferenceList& nodes, size_t& count) const;

  ShardState& shard_;
  std::optional<Cut> cut_;
  bool is_active_ = false;
  bool has_given_up_ = false;
  bool has_led_ = false;
  int64_t watched_ms_ = 0;
  Clock reported_;  // what the connected replicas held at reported_ms_
  int64_t reported_ms_ = 0;
  int64_t applied_ms_ = 0;  // all that they held at this time is applied
  bool lags_ = false;
};

}  // namespace capstan
