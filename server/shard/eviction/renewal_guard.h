// A data centre that is cut off may renew TTLs, and the removal of those keys would undo that. So the background expiry
// spares them until that site's writes are applied (docs/model.md, "Expiry"). Every replica follows the cut, because it
// may become the leader. A site whose nodes have shut down renews nothing, so it does not count as cut off. Belongs to
// the shard's worker.
#pragma once

#include "quorum/quorums/preference_list.h"
#include "server/eval/key_ref.h"
#include "server/shard/shard_state.h"

namespace capstan {

enum class RenewalMutant : uint8_t { kNone, kSparesNothing, kSparesUnseenElements, kIgnoresStops };

class RenewalGuard {
 public:
  explicit RenewalGuard(ShardState& shard) : shard_(shard) {}

  // Once per loop iteration. `timeout_ms` is renewal-timeout. Precondition: the node has a replica.
  void watch(const PreferenceList& nodes, int64_t timeout_ms, int64_t now_ms);
  // Spares no key for the rest of this cut.
  void give_up() {
    is_active_ = false;
    has_given_up_ = cut_.has_value();
  }
  bool is_active() const { return is_active_; }
  // Keys are spared, and the site has not returned yet.
  bool awaits_site() const { return is_active_ && cut_ && !cut_->healed_ms; }
  bool spares(const KeyRef& key, int64_t now_ms) const;

 private:
  struct Cut {
    int64_t began_ms = 0;
    Clock shared;              // the absent sites have at least these records
    int64_t last_lost_ms = 0;  // later than began_ms if the link flaps
    size_t absent_sites = 0;
    std::optional<int64_t> healed_ms = {};
    std::optional<Clock> backlog = {};
  };

  // What the unreachable sites have; nullopt if there are none.
  std::optional<Clock> absent_sites(const PreferenceList& nodes, size_t& count) const;

  ShardState& shard_;
  std::optional<Cut> cut_;
  bool is_active_ = false;
  bool has_given_up_ = false;
  bool has_led_ = false;
  int64_t watched_ms_ = 0;
};

}  // namespace capstan
