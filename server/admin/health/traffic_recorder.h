// Samples the traffic of all workers of this node, for as long as a survey waits. Belongs to worker 0.
//
// Surveys that overlap share one sample, so their number does not add to the memory or to the work per request.
#pragma once

#include <functional>
#include <map>

#include "server/admin/health/rows.h"

namespace capstan {
class Worker;
}

namespace capstan::health {

class TrafficRecorder {
 public:
  static constexpr uint32_t kMaxSeconds = 60;
  // The field with the encoded TrafficSample.
  static constexpr std::string_view kSampleField = "sample";
  using Done = std::function<void(Rows)>;

  explicit TrafficRecorder(Worker& first) : worker_(first) {}

  // Reports one row after that time, or earlier if the node shuts down.
  void record(uint32_t seconds, Done done);
  void tick();

 private:
  Worker& worker_;
  std::multimap<int64_t, Done> waiting_;  // by monotonic deadline
};

}  // namespace capstan::health
