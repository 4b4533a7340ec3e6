#include "server/admin/health/problems.h"

#include <absl/strings/escaping.h>

#include <algorithm>

#include "resp/number.h"
#include "server/admin/node_report.h"
#include "server/process/log.h"

namespace capstan::health {
namespace {

// An election or a node's start passes without a line in the log.
constexpr int64_t kLogAfterMs = 1500;

// The message may contain a file's name.
std::string log_text(const Check& check, const Finding& finding) {
  std::string text;
  for (const char c : finding.text())
    text += static_cast<unsigned char>(c) < ' ' ? absl::CHexEscape(std::string(1, c)) : std::string(1, c);
  return std::string(check.name) + ": " + text;
}

struct MergedProblem {
  Row row;
  Finding finding;
  std::set<std::string> nodes;

  void add(const Row& reported) {
    if (finding.may_be_stale) finding.message = reported.text("message");
    finding.may_be_stale &= reported.number("may-be-stale") != 0;
    for (const std::string& shard : reported.texts("shards"))
      finding.shards.insert(static_cast<ShardId>(resp::parse_integer(shard).value_or(0)));
    nodes.insert(reported.text("node"));
    row.set("age-seconds", std::max(row.number("age-seconds"), reported.number("age-seconds")));
  }
};

}  // namespace

void ProblemTracker::update(const NodeReport& report, int64_t monotonic_now_ms) {
  updated_ms_ = monotonic_now_ms;
  std::set<std::string_view> names;
  for (const Check& check : checks()) {
    if (update(check, report, problems_[&check])) names.insert(check.name);
  }
  const std::lock_guard lock(mutex_);
  names_.swap(names);
}

bool ProblemTracker::update(const Check& check, const NodeReport& report, Problems& problems) const {
  Findings findings;
  check.find(report, findings);
  std::erase_if(problems, [&](const auto& known) {
    const bool has_ended = !findings.contains(known.first);
    if (has_ended && known.second.is_logged) log_warning("resolved " + log_text(check, known.second.finding));
    return has_ended;
  });
  bool any_counts = false;
  for (auto& [subject, finding] : findings) {
    Problem& problem = problems.try_emplace(subject, Problem{.since_ms = updated_ms_}).first->second;
    const int64_t age_ms = updated_ms_ - problem.since_ms;
    problem.finding = std::move(finding);
    problem.counts = !check.counts_after_max_lag || age_ms >= report.settings->health.max_lag_s * 1000;
    any_counts |= problem.counts;
    if (problem.counts && age_ms >= kLogAfterMs && !std::exchange(problem.is_logged, true))
      log_warning("problem " + log_text(check, problem.finding) + ". " +
                  std::string(check.remedy_for(problem.finding)));
  }
  return any_counts;
}

Rows ProblemTracker::rows() const {
  Rows rows;
  for (const auto& [check, problems] : problems_) {
    for (const auto& [subject, problem] : problems) {
      if (problem.counts) rows.push_back(problem_row(*check, subject, problem.finding, updated_ms_ - problem.since_ms));
    }
  }
  return rows;
}

std::set<std::string_view> ProblemTracker::names() const {
  const std::lock_guard lock(mutex_);
  return names_;
}

// The row has the remedy too, because the receiver may be of a release that lacks the check.
Row problem_row(const Check& check, const std::string& subject, const Finding& finding, int64_t age_ms) {
  Texts shards;
  for (const ShardId shard : finding.shards) shards.push_back(std::to_string(shard));
  return Row()
      .set("problem", check.name)
      .set("severity", check.severity_name())
      .set("message", finding.message)
      .set("remedy", check.remedy_for(finding))
      .set("age-seconds", age_ms / 1000)
      .set("subject", subject)
      .set("shards", std::move(shards))
      .set("may-be-stale", finding.may_be_stale);
}

Row silent_node_problem(const std::string& node) {
  return problem_row(node_down_check(), node, {"node " + node + " does not answer", {}, false}, 0);
}

Rows merge_problems(const Rows& reported, bool has_all_nodes) {
  std::map<std::tuple<std::string, ptrdiff_t, std::string, std::string>, MergedProblem> merged;
  for (const Row& row : reported) {
    const std::string name = row.text("problem");
    const ptrdiff_t rank = std::ranges::find(checks(), name, &Check::name) - checks().begin();
    merged.try_emplace({row.text("severity"), rank, name, row.text("subject")}, MergedProblem{row})
        .first->second.add(row);
  }
  Rows entries;
  for (auto& [identity, problem] : merged) {
    if (problem.finding.may_be_stale && has_all_nodes) continue;
    for (const std::string_view internal : {"subject", "shards", "may-be-stale", "node"}) problem.row.erase(internal);
    entries.push_back(problem.row.set("message", problem.finding.text())
                          .set("nodes", Texts(problem.nodes.begin(), problem.nodes.end())));
  }
  return entries;
}

}  // namespace capstan::health
