#include "server/client/read_turn.h"

#include "server/client/client_host.h"
#include "server/client/client_set.h"

namespace capstan {

ReadTurn::ReadTurn(Session& session) : session_(session), turns_(&session.host.clients().shares().requests) {}

bool ReadTurn::admit(size_t input_bytes, size_t other_bytes, std::move_only_function<void()> read) {
  if (input_bytes <= admitted_bytes_) return true;
  auto at_turn = [this, read = std::move(read)]() mutable {
    is_waiting_ = false;
    read();
  };
  const int64_t now_ms = session_.host.turn().monotonic_now_ms();
  is_waiting_ = !turns_->admit(session_.id, input_bytes + other_bytes, now_ms, std::move(at_turn));
  return !is_waiting_;
}

size_t ReadTurn::fair_part() const { return turns_->buffers().state_for(session_.id).fair_part(); }

void ReadTurn::note_received(size_t bytes) { turns_->buffers().note_transfer(session_.id, bytes); }

void ReadTurn::end_turn() { turns_->end_turn(session_.id); }

// STRONG writes that wait for a majority must not delay weak ones, so connections that write weakly have a share of
// their own.
void ReadTurn::count(size_t buffered, size_t submitted) {
  ClientShares& shares = session_.host.clients().shares();
  const Settings& settings = session_.host.settings();
  const bool is_weak =
      settings.cluster && (session_.wrote_alone || session_.default_level(settings).level != Level::kStrong);
  if (RequestTurns* const turns = is_weak ? &shares.weak_requests : &shares.requests; turns != turns_ && !is_waiting_)
    std::exchange(turns_, turns)->remove(session_.id);
  turns_->buffers().set(session_.id, buffered, submitted);
}

void ReadTurn::leave() {
  turns_->remove(session_.id);
  is_waiting_ = false;
}

}  // namespace capstan
