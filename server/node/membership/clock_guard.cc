#include "server/node/membership/clock_guard.h"

#include <algorithm>
#include <utility>

#include "base/clock.h"
#include "base/wall_clock_control.h"
#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/process/log.h"
#include "server/replication/peer_message.h"

namespace capstan {
namespace {

int64_t boot_ms() { return boot_ns() / 1'000'000; }

// A thread that is preempted between two readings would see a step.
int64_t system_clock_origin_ms() {
  constexpr int64_t kLongestReadingMs = 5;
  while (true) {
    const int64_t before_ms = boot_ms();
    const int64_t origin_ms = system_wall_ms() - before_ms;
    if (boot_ms() - before_ms <= kLongestReadingMs) return origin_ms;
  }
}

}  // namespace

void ClockGuard::start() {
  if (vote_ || !node_.environment().is_real_machine()) return;
  if (!node_.active_protocol().supports(Capability::kClockChecks)) return;
  vote_.emplace(system_clock_origin_ms(), boot_ms());
  wall_clock_is_unchecked = true;
}

void ClockGuard::tick() {
  constexpr int64_t kIntervalMs = 1000;
  if (!vote_) return;
  update();
  if (boot_ms() < next_round_ms_) return;
  next_round_ms_ = boot_ms() + (vote_->state() == cluster::ClockVote::State::kChecking ? 0 : kIntervalMs);
  for (unsigned node = 0; node < node_.peers()->nodes().all.size(); ++node) ask(node);
}

void ClockGuard::peer_connected(unsigned node) {
  if (!vote_) return;
  vote_->expect_answer(boot_ms());
  ask(node);
}

void ClockGuard::ask(unsigned node) {
  if (node_.peers()->nodes().all[node].removed) return;
  resp::OutputBuffer out;
  send_fields(&out, kClockMessage, "1", "ask", static_cast<uint64_t>(boot_ms()));
  node_.peers()->send(node, out.view(), cluster::Link::Lane::kUrgent);
}

Result<> ClockGuard::receive(unsigned node, std::span<const std::string_view> words) {
  constexpr uint64_t kLatestMs = uint64_t{1} << 47;  // an HLC has 48 bits for the time
  WordReader in(words.subspan(2));
  const bool tells = in.next() == "tell";
  const auto asked_ms = in.number<uint64_t>();
  const uint64_t system_ms = tells ? in.number<uint64_t>() : 0;
  if (!in.ok() || std::max(asked_ms, system_ms) > kLatestMs)
    return Error{ErrorCode::kInvalid, "a malformed clock message"};
  if (!tells) {
    resp::OutputBuffer out;
    const auto own_ms = static_cast<uint64_t>(std::clamp<int64_t>(system_wall_ms(), 0, kLatestMs));
    send_fields(&out, kClockMessage, "1", "tell", asked_ms, own_ms);
    node_.peers()->send(node, out.view(), cluster::Link::Lane::kUrgent);
  } else if (vote_) {
    vote_->add_sample(node, static_cast<int64_t>(system_ms), static_cast<int64_t>(asked_ms), boot_ms());
    if (vote_->state() == cluster::ClockVote::State::kChecking) update();
  }
  return {};
}

void ClockGuard::update() {
  using State = cluster::ClockVote::State;
  const auto members =
      static_cast<size_t>(std::ranges::count(node_.peers()->nodes().all, false, &cluster::Node::removed));
  const int64_t own_origin_ms = system_clock_origin_ms();
  if (vote_->update(own_origin_ms, members, boot_ms())) next_round_ms_ = 0;
  if (vote_->state() == State::kChecking) return;
  const bool is_wrong = vote_->state() == State::kWrong;
  anchor_wall_clock(vote_->origin_ms(), is_wrong ? 0 : cluster::ClockVote::kToleranceMs);
  if (wall_clock_is_unchecked) {
    // A loop iteration keeps the time of its start, so the flag is cleared only when all workers have the new time.
    node_.worker(0).on_every_worker([](Worker& worker) { worker.host().turn().end(); },
                                    [](Worker& first) {
                                      if (!wall_clock_is_unchecked.exchange(false)) return;
                                      first.post_to_all([](Worker& worker) { worker.executor().check_deadlines(); });
                                    });
  }
  if (std::exchange(is_wrong_, is_wrong) == is_wrong) return;
  if (!is_wrong) return log_info("cluster: this node uses its system clock again");
  const int64_t lead_ms = own_origin_ms - vote_->origin_ms();
  log_warning("cluster: the system clock is " + std::to_string(std::abs(lead_ms)) + " ms " +
              (lead_ms > 0 ? "ahead of" : "behind") + " those of most nodes; using their time until it is corrected");
}

}  // namespace capstan
