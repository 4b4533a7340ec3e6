// The leader's side of anti-entropy. A *run* compares the replicas and then repairs those that differ, one at a time.
// A leader that differs itself transfers its leadership and delegates the rest of the run to its successor. Runs start
// on request and on a timer, and never overlap. No I/O.
#pragma once

#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/random.h"
#include "quorum/repair/repair_plan.h"
#include "quorum/repair/replica_comparison.h"

namespace capstan {

class RepairCoordinator {
 public:
  static constexpr size_t kMaxRequests = 16;
  // Called after each complete comparison, before the repairs.
  using Observer = std::function<void(const RepairReport&)>;

  RepairCoordinator(RepairHost& host, const RepairParticipant& local, Observer compared, uint64_t seed, int64_t now_ms);

  // The pause between background runs; 0 turns them off.
  void set_interval(int64_t interval_ms) { interval_ms_ = interval_ms; }
  // Ignores the kinds that are not meant for it.
  void receive(std::string_view node, const RepairMessage& message, int64_t now_ms);
  void tick(int64_t now_ms);
  // Some replica is known to differ, so the leadership must not move for load balancing.
  bool repairing() const;

 private:
  using Kind = RepairMessage::Kind;
  struct Request {
    std::optional<std::string> node;  // nullopt: the timer
    uint64_t id = 0;
    bool force = false;
    bool delegated = false;
    int64_t received_ms = 0;
  };
  // A repair order or a delegation whose report has not arrived.
  struct Awaited {
    std::string node;
    uint64_t id = 0;
    int64_t heard_ms = 0;
    bool delegation = false;
  };
  // The run of the first request.
  struct Run {
    uint64_t term = 0;
    uint64_t traffic_before = 0;
    RepairReport report = {};
    std::vector<std::string> nodes = {};
    std::vector<RepairPlan::Order> orders = {};
    size_t successor = 0;  // an index into nodes; 0: the leader stays
    std::optional<Awaited> awaited = {};
  };

  void enqueue(std::string_view node, const RepairMessage& message, int64_t now_ms);
  void answer(const Request& request, Kind kind, const RepairReport& report = {});
  void start_run(int64_t now_ms);
  bool still_leads() const { return host_.may_coordinate() && host_.term() == run_->term; }
  void check_comparison(int64_t now_ms);
  std::optional<ReplicaCounts> count_replicas() const;
  void adopt_plan(RepairPlan plan, size_t compared_voters);
  void next_order(int64_t now_ms);
  void take_progress(const RepairMessage& message, int64_t now_ms);
  void fail(std::string error, int64_t now_ms);
  void end_run(Kind kind, int64_t now_ms);

  RepairHost& host_;
  const RepairParticipant& local_;
  const Observer compared_;
  Random random_;
  const int64_t jitter_percent_;  // added to the interval, so that shards do not compare at the same time
  int64_t interval_ms_ = 0;
  int64_t last_run_ms_;
  int64_t heartbeat_ms_ = 0;
  std::deque<Request> requests_;
  std::optional<Run> run_;
  std::optional<ReplicaComparison> comparison_;
};

}  // namespace capstan
