#include "tools/compare/server_pair.h"

#include <thread>

#include "base/clock.h"
#include "tools/connection/export_keys.h"

namespace capstan::tools::compare {

ServerPair::ServerPair(const ConnectionOptions& here, const ConnectionOptions& there, const Rules& rules, uint64_t rate)
    : here_(here), there_(there), tools_(here, there), rules_(rules), rate_(rate) {
  rules_.tools = &tools_;
  rules_.has_field_ttls = {here_.has_field_ttls(), there_.has_field_ttls()};
  rules_.is_export_target = !there_.is_cluster_node() && there_.call({"EXISTS", std::string(kExportStateKey)}) == 1;
  rules_.prints_exact_floats = {here_.is_capstan(), there_.is_capstan()};
  rules_.same_filter_layout = here_.is_capstan() == there_.is_capstan();
}

void ServerPair::compare(std::span<const std::string> keys, Depth depth, const ResultHandler& handle) {
  std::list<KeyComparison> running;
  while (!keys.empty() || !running.empty()) {
    for (; !keys.empty() && running.size() < window(); keys = keys.subspan(1))
      running.emplace_back(keys[0], rules_, depth);
    const size_t started = running.size();
    const size_t sent = send_round(running);
    uint64_t round_bytes = 0;
    auto next = running.begin();
    for (size_t i = 0; i < sent; ++i) {
      const auto comparison = next++;
      const uint64_t bytes = receive(*comparison);
      round_bytes += bytes;
      if (comparison->resume(bytes)) continue;
      handle(*comparison);
      running.erase(comparison);
    }
    bytes_per_key_ = std::max(round_bytes / sent, bytes_per_key_ - bytes_per_key_ / 8);
    pace(static_cast<double>(started - running.size()) + static_cast<double>(round_bytes) / (2 * 1024));
  }
}

// The number of keys in a round. The servers buffer all of its replies.
size_t ServerPair::window() const {
  constexpr uint64_t kRoundBytes = 4 << 20;
  constexpr uint64_t kMaxKeys = 256;
  return std::clamp<uint64_t>(kRoundBytes / bytes_per_key_, 1, rate_ == 0 ? kMaxKeys : std::min(rate_, kMaxKeys));
}

// Sends the commands of the first comparisons, and returns their number. A server may stop reading until we read its
// replies, so the commands of several keys must fit the sockets' buffers.
size_t ServerPair::send_round(std::list<KeyComparison>& running) {
  constexpr size_t kRequestBytes = 64 << 10;
  std::string ours;
  std::string theirs;
  size_t count = 0;
  for (KeyComparison& comparison : running) {
    const std::string& here = comparison.exchange(kHere).requests;
    const std::string& there = comparison.exchange(kThere).requests;
    if (count > 0 && std::max(ours.size() + here.size(), theirs.size() + there.size()) > kRequestBytes) break;
    ours += here;
    theirs += there;
    if (++count == window()) break;
  }
  here_.send(ours);
  there_.send(theirs);
  return count;
}

uint64_t ServerPair::receive(KeyComparison& comparison) {
  const uint64_t before = here_.received_bytes() + there_.received_bytes();
  for (const Side side : {kHere, kThere}) {
    KeyComparison::Exchange& exchange = comparison.exchange(side);
    for (const Digest digest : exchange.digests) exchange.replies.push_back((*this)[side].read(digest));
  }
  return here_.received_bytes() + there_.received_bytes() - before;
}

void ServerPair::pace(double keys) {
  constexpr int64_t kBurstNs = 50'000'000;
  if (rate_ == 0) return;
  const int64_t now_ns = monotonic_ns();
  const auto cost_ns = static_cast<int64_t>(keys * 1e9 / static_cast<double>(rate_));
  paced_until_ns_ = std::max(paced_until_ns_, now_ns - kBurstNs) + cost_ns;
  std::this_thread::sleep_for(std::chrono::nanoseconds(paced_until_ns_ - now_ns));
}

}  // namespace capstan::tools::compare
