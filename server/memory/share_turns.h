// Applies the rule of ShareState to the clients of one share, in the order of a WaitingLine. It does no I/O, and its
// caller supplies the time and the share's state.
#pragma once

#include "server/memory/share_state.h"
#include "server/memory/waiting_line.h"

namespace capstan {

template <typename Key>
class ShareTurns {
 public:
  const WaitingLine<Key>& line() const { return line_; }

  // Returns true if the client may take memory now, and hold `wanted` bytes in all. Otherwise resume() will run it.
  bool admit(const Key& key, uint64_t wanted, const ShareState& share, int64_t now_ms) {
    if (line_.take_turn(key) || wanted < share.fair_part() || (line_.empty() && !share.is_full())) {
      line_.remove(key);
      return true;
    }
    if (line_.empty()) last_turn_ms_ = now_ms;
    line_.add(key, wanted);
    return false;
  }
  void leave(const Key& key) { line_.remove(key); }

  // Runs the waiting clients that may go now. `share` is called again after each of them.
  void resume(absl::FunctionRef<ShareState()> share, int64_t now_ms, typename WaitingLine<Key>::Run run) {
    const auto has_room = [&](uint64_t wanted) {
      if (now_ms < last_turn_ms_ + share().wait_ms(wanted)) return false;
      last_turn_ms_ = now_ms;
      return true;
    };
    line_.serve(
        has_room, [share] { return share().fair_part(); }, run);
  }
  // When resume() is due if the share stays as it is; INT64_MAX: nobody waits.
  int64_t next_turn_ms(const ShareState& share) const {
    const std::optional<uint64_t> wanted = line_.next_wanted();
    if (!wanted) return INT64_MAX;
    return *line_.least_wanted() < share.fair_part() ? 0 : last_turn_ms_ + share.wait_ms(*wanted);
  }

 private:
  WaitingLine<Key> line_;
  int64_t last_turn_ms_ = 0;  // of a client beyond its fair part
};

}  // namespace capstan
