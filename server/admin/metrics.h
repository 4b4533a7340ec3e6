// The node's metrics in Prometheus' text format. docs/reference/metrics.md is generated from their tables.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace capstan {

struct InfoContext;

struct MetricFamily {
  std::string_view name;    // without the prefix kvstore_
  std::string_view labels;  // space separated
  std::string_view description;

  std::string full_name() const { return "kvstore_" + std::string(name); }
  // A family with the label `le` is a histogram, one whose name ends in _total a counter, and any other a gauge.
  std::string_view type() const;
};

// All families that metrics_text() writes.
std::vector<MetricFamily> metric_families();

// The report needs the ReportParts `clients`, `keys` and `disk`.
std::string metrics_text(const InfoContext& context);

}  // namespace capstan
