#include "cluster/membership/run_history.h"

#include <algorithm>

namespace capstan::cluster {

void RunProgress::advance_to(const RunProgress& other) {
  if (run != other.run) *this = other;
  positions.resize(std::max(positions.size(), other.positions.size()));
  for (size_t i = 0; i < other.positions.size(); ++i) positions[i] = std::max(positions[i], other.positions[i]);
}

void RunProgress::encode(Encoder& out) const {
  out.u64(run);
  out.varint(positions.size());
  for (const uint64_t position : positions) out.u64(position);
}

RunProgress RunProgress::decode(Decoder& in) {
  RunProgress progress{in.u64(), {}};
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) progress.positions.push_back(in.u64());
  return progress;
}

void RunHistory::begin_run(uint64_t now_us) {
  runs.push_back({std::max(now_us, runs.empty() ? 0 : runs.back().run + 1), {}});
  if (runs.size() <= kMaxRuns) return;
  horizon = std::max(horizon, runs.front().run + 1);
  runs.erase(runs.begin());
}

bool RunHistory::contains(const RunProgress& point) const {
  if (point.run < horizon) return true;
  const auto own = std::find_if(runs.begin(), runs.end(), [&](const auto& each) { return each.run == point.run; });
  if (own == runs.end()) return false;
  for (size_t i = 0; i < std::min(own->positions.size(), point.positions.size()); ++i) {
    if (own->positions[i] < point.positions[i]) return false;
  }
  return true;
}

void RunHistory::encode(Encoder& out) const {
  out.u64(horizon);
  out.varint(runs.size());
  for (const RunProgress& run : runs) run.encode(out);
}

RunHistory RunHistory::decode(Decoder& in) {
  RunHistory history{in.u64(), {}};
  const uint64_t count = in.varint();
  if (count > kMaxRuns) in.fail();
  while (in.ok() && history.runs.size() < count) history.runs.push_back(RunProgress::decode(in));
  return history;
}

}  // namespace capstan::cluster
