// A node's current problems, and how those of several nodes become one list.
#pragma once

#include <mutex>

#include "server/admin/health/checks.h"
#include "server/admin/health/rows.h"

namespace capstan::health {

// Runs the checks, remembers when each problem began, and logs its beginning and its end. Belongs to worker 0.
class ProblemTracker {
 public:
  void update(const NodeReport& report, int64_t monotonic_now_ms);
  // For merge_problems().
  Rows rows() const;
  // The names of the problems at the last update. Any thread.
  std::set<std::string_view> names() const;

 private:
  struct Problem {
    Finding finding;
    int64_t since_ms = 0;
    bool counts = false;
    bool is_logged = false;
  };
  using Problems = std::map<std::string, Problem>;  // by subject

  // Returns whether any of them counts.
  bool update(const Check& check, const NodeReport& report, Problems& problems) const;

  std::map<const Check*, Problems> problems_;
  int64_t updated_ms_ = 0;
  mutable std::mutex mutex_;  // guards names_
  std::set<std::string_view> names_;
};

// For merge_problems().
Row problem_row(const Check& check, const std::string& subject, const Finding& finding, int64_t age_ms);
// A row for a node that was asked and has not answered.
Row silent_node_problem(const std::string& node);
// Takes rows with the further field "node", and returns the entries of CAPSTAN HEALTH. `has_all_nodes`: every leader
// has answered, so a follower's finding about replicated state does not count on its own.
Rows merge_problems(const Rows& reported, bool has_all_nodes);

}  // namespace capstan::health
