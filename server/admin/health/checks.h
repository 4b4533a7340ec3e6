// The one definition of health: every kind of problem, how to detect it, and its remedy. docs/reference/problems.md
// is generated from it, and deploy/prometheus/alerts.yml has an alert for each problem.
#pragma once

#include <map>
#include <set>
#include <span>
#include <string>

#include "base/ids.h"

namespace capstan {
struct NodeReport;
}

namespace capstan::health {

// One occurrence of a problem.
struct Finding {
  std::string message;  // "{shards}" stands for the list, and "{has}" for the verb that agrees with it
  std::set<ShardId> shards;
  // It is about replicated state, and only followers have found it, so it may just have ended.
  bool may_be_stale = true;
  std::string_view remedy = {};  // if it differs from that of the check

  std::string text() const;
};

// By subject, such as a node's name. Findings with the same subject are one problem, whichever nodes report it.
using Findings = std::map<std::string, Finding>;

enum class Severity : uint8_t { kCritical, kWarning };

struct Check {
  std::string_view name;
  Severity severity;
  void (*find)(const NodeReport&, Findings&);
  std::string_view meaning;  // Markdown, for the manual
  std::string_view remedy;
  bool counts_after_max_lag = false;  // the state is normal until it has lasted for health-max-lag

  std::string_view remedy_for(const Finding& finding) const { return finding.remedy.empty() ? remedy : finding.remedy; }
  std::string_view severity_name() const { return severity == Severity::kCritical ? "critical" : "warning"; }
};

// The critical ones first.
std::span<const Check> checks();
const Check& node_down_check();

}  // namespace capstan::health
