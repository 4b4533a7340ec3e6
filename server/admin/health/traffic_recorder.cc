#include "server/admin/health/traffic_recorder.h"

#include "server/admin/every_worker.h"
#include "server/node/node.h"
#include "server/traffic/traffic_sampler.h"

namespace capstan::health {

void TrafficRecorder::record(uint32_t seconds, Done done) {
  if (waiting_.empty()) {
    worker_.post_to_all([](Worker& worker) {
      worker.host().set_traffic_sampler(std::make_unique<TrafficSampler>(worker.host().random(), monotonic_ms()));
    });
  }
  waiting_.emplace(monotonic_ms() + int64_t{1000} * std::min(seconds, kMaxSeconds), std::move(done));
}

// Each worker gets the messages that start, read and end its sampler in the order in which they were posted.
void TrafficRecorder::tick() {
  const auto end = worker_.node().shutting_down() ? waiting_.end() : waiting_.upper_bound(monotonic_ms());
  if (end == waiting_.begin()) return;
  std::vector<Done> due;
  for (auto each = waiting_.begin(); each != end; each = waiting_.erase(each)) due.push_back(std::move(each->second));
  const auto read = [is_last = waiting_.empty()](Worker& worker, std::vector<TrafficSample>& samples) {
    samples.push_back(worker.host().traffic_sampler()->sample(monotonic_ms()));
    if (is_last) worker.host().set_traffic_sampler(nullptr);
  };
  collect_from_workers<std::vector<TrafficSample>>(worker_, read, [due](const std::vector<TrafficSample>& samples) {
    TrafficSample sum;
    for (const TrafficSample& sample : samples) sum.merge(sample);
    const Rows rows{Row().set(kSampleField, to_bytes(sum))};
    for (const Done& done : due) done(rows);
  });
}

}  // namespace capstan::health
