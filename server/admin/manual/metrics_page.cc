#include <absl/strings/str_replace.h>

#include <algorithm>

#include "server/admin/manual/markdown.h"
#include "server/admin/manual/pages.h"
#include "server/admin/metrics.h"

namespace capstan::manual {

std::string metrics_page() {
  Markdown page("Metrics", "server/stats/figure_table.h and server/admin/metrics.cc");
  page.paragraph(
      "This page lists every metric that a node serves at `/metrics`. The guide shows "
      "[which ones to watch](docs/guide/monitoring.md), and docs/reference/monitoring.md#prometheus how to scrape "
      "them. A metric describes the node that serves it, unless its meaning says otherwise.");
  page.paragraph(
      "An *operation* is a data command, a script or a whole transaction. It counts once, on the node that its client "
      "is connected to. HTTP requests count as `get`, `put` and `delete`. An HTTP batch counts as one `exec`; if it "
      "spans shards, each key that it puts also counts as a `get`.");

  std::vector<MetricFamily> families = metric_families();
  std::ranges::sort(families, {}, &MetricFamily::name);
  page.table({"Metric", "Type", "Labels", "Meaning"});
  for (const MetricFamily& family : families) {
    const std::string labels = family.labels.empty() ? "" : absl::StrReplaceAll(code(family.labels), {{" ", "`, `"}});
    page.row({code(family.full_name()), family.type(), labels, escaped(family.description)});
  }
  return page.text();
}

}  // namespace capstan::manual
