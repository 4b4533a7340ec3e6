#include "server/admin/metrics.h"

#include <absl/strings/str_replace.h>

#include <charconv>
#include <map>
#include <numeric>

#include "base/text.h"
#include "server/admin/health/node_monitor.h"
#include "server/admin/info_sections.h"
#include "server/config/tls_contexts.h"
#include "server/node/node.h"

namespace capstan {
namespace {

class MetricsWriter {
 public:
  using Labels = std::initializer_list<std::pair<std::string_view, std::string>>;

  void family(const MetricFamily& family) {
    name_ = family.full_name();
    text_.append("# HELP ").append(name_).append(" ").append(family.description).append("\n");
    text_.append("# TYPE ").append(name_).append(" ").append(family.type()).append("\n");
  }
  void sample(Labels labels, uint64_t value, std::string_view suffix = {}) {
    sample(labels, std::to_string(value), suffix);
  }
  void sample(Labels labels, std::string_view value, std::string_view suffix = {}) {
    text_.append(name_).append(suffix);
    std::string_view separator = "{";
    for (const auto& [label, text] : labels) {
      text_.append(std::exchange(separator, ",")).append(label).append("=\"");
      text_.append(absl::StrReplaceAll(text, {{"\\", "\\\\"}, {"\"", "\\\""}, {"\n", "\\n"}})).append("\"");
    }
    text_.append(labels.size() > 0 ? "} " : " ").append(value).append("\n");
  }
  std::string take() { return std::move(text_); }

 private:
  std::string name_;
  std::string text_;
};

std::string metric_seconds(int64_t microseconds) {
  char text[32];
  return {text,
          std::to_chars(text, std::end(text), static_cast<double>(microseconds) / 1e6, std::chars_format::fixed).ptr};
}

std::string level_label(size_t level) { return lower(level_name(static_cast<Level>(level))); }

// ---- operations

uint64_t sum_over_workers(Node& node, absl::FunctionRef<uint64_t(const OperationStats&)> figure) {
  uint64_t sum = 0;
  for (unsigned i = 0; i < node.workers(); ++i) sum += figure(node.worker(i).stats().operations());
  return sum;
}

// The common operations are listed from the start, because rate() misses the increase that creates a series.
void write_operation_counts(MetricsWriter& out, const InfoContext& context) {
  for (size_t level = 0; level < kLevelCount; ++level) {
    std::map<std::string, uint64_t> counts = {{"get", 0}, {"set", 0}, {"put", 0}, {"delete", 0}};
    for (size_t command = 0; command < command_count(); ++command) {
      const uint64_t count =
          sum_over_workers(context.node, [=](const auto& stats) { return stats.operations(command, level); });
      if (count == 0) continue;
      const std::string name = command_full_name(command_by_number(command));
      counts[name.starts_with("kv.") ? name.substr(3) : name] += count;
    }
    for (const auto& [name, count] : counts)
      out.sample({{"consistency_level", level_label(level)}, {"operation", name}}, count);
  }
}

void write_operation_durations(MetricsWriter& out, const InfoContext& context) {
  const auto& bounds = DurationHistogram::kBoundsUs;
  for (size_t level = 0; level < kLevelCount; ++level) {
    const std::pair<std::string_view, std::string> label("consistency_level", level_label(level));
    uint64_t count = 0;
    for (size_t i = 0; i <= bounds.size(); ++i) {
      count +=
          sum_over_workers(context.node, [=](const auto& stats) { return stats.durations(level).buckets[i].get(); });
      out.sample({label, {"le", i < bounds.size() ? metric_seconds(bounds[i]) : "+Inf"}}, count, "_bucket");
    }
    const uint64_t sum_us =
        sum_over_workers(context.node, [=](const auto& stats) { return stats.durations(level).sum_us.get(); });
    out.sample({label}, metric_seconds(static_cast<int64_t>(sum_us)), "_sum");
    out.sample({label}, count, "_count");
  }
}

template <uint64_t (OperationStats::*count)(size_t) const>
void write_for_each_level(MetricsWriter& out, const InfoContext& context) {
  for (size_t level = 0; level < kLevelCount; ++level) {
    out.sample({{"consistency_level", level_label(level)}},
               sum_over_workers(context.node, [=](const auto& stats) { return (stats.*count)(level); }));
  }
}

// ---- shards and nodes

template <uint64_t (*value)(const ShardReport&, const ShardStatus&)>
void write_for_each_shard(MetricsWriter& out, const InfoContext& context) {
  for (const ShardReport& shard : context.report.shards) {
    if (const ShardStatus* const status = context.report.topology.shard(shard.id))
      out.sample({{"shard", std::to_string(shard.id)}}, value(shard, *status));
  }
}

template <auto field>
uint64_t status_field(const ShardReport&, const ShardStatus& status) {
  return status.*field;
}

uint64_t knows_leader(const ShardReport&, const ShardStatus& status) { return status.leads || !status.leader.empty(); }

uint64_t sibling_reads(const ShardReport& shard, const ShardStatus&) { return shard.conflicts_read; }

uint64_t replica_keys(const ShardReport& shard, const ShardStatus&) {
  return std::accumulate(shard.keys.begin(), shard.keys.end(), uint64_t{0});
}

template <uint64_t ShardLoad::*figure>
void write_shard_loads(MetricsWriter& out, const InfoContext& context) {
  for (const ShardStatus& shard : context.report.topology.shards()) {
    if (shard.load) out.sample({{"shard", std::to_string(shard.id)}}, (*shard.load).*figure);
  }
}

void write_spanning_ratios(MetricsWriter& out, const InfoContext& context) {
  for (const ShardStatus& shard : context.report.topology.shards()) {
    if (shard.load) out.sample({{"shard", std::to_string(shard.id)}}, std::to_string(spanning_share(*shard.load)));
  }
}

void write_replication_lags(MetricsWriter& out, const InfoContext& context) {
  for (const ShardStatus& shard : context.report.topology.shards()) {
    if (!shard.leads) continue;
    for (const Topology::Holder& holder : context.report.topology.holders(shard)) {
      out.sample({{"shard", std::to_string(shard.id)}, {"replica", holder.member->node->name}},
                 shard.commit - std::min(shard.commit, holder.offset));
    }
  }
}

void write_reachable_peers(MetricsWriter& out, const InfoContext& context) {
  for (const Topology::Member& member : context.report.topology.members())
    out.sample({{"peer", member.node->name}}, !member.failing);
}

// ---- journals

void write_last_journal_sync(MetricsWriter& out, const InfoContext& context) {
  int64_t sync_ns = 0;
  for (const JournalReport& journal : context.report.journals) sync_ns = std::max(sync_ns, journal.last_sync_ns);
  out.sample({}, metric_seconds(sync_ns / 1000));
}

void write_slowest_sync(MetricsWriter& out, const InfoContext& context) {
  out.sample({}, metric_seconds(context.report.disk.slowest_sync_ms * 1000));
}

void write_unsynced_bytes(MetricsWriter& out, const InfoContext& context) {
  uint64_t unsynced = 0;
  for (const JournalReport& journal : context.report.journals)
    unsynced += journal.written - std::min(journal.synced, journal.written);
  out.sample({}, unsynced);
}

void write_journal_full(MetricsWriter& out, const InfoContext& context) {
  out.sample({}, context.report.has_full_journal());
}

// ---- backups, disk and certificates; an unknown value has no sample

void write_backup_age(MetricsWriter& out, const InfoContext& context) {
  for (const ShardReport& shard : context.report.shards) {
    if (shard.id == 0 && shard.feed.last_backup_ms != 0)
      out.sample({}, metric_seconds(std::max<int64_t>(context.report.now_ms - shard.feed.last_backup_ms, 0) * 1000));
  }
}

void write_free_space(MetricsWriter& out, const InfoContext& context) {
  if (context.report.disk.is_space_known) out.sample({}, context.report.disk.free_bytes);
}

void write_volume_size(MetricsWriter& out, const InfoContext& context) {
  if (context.report.disk.is_space_known) out.sample({}, context.report.disk.size_bytes());
}

void write_certificate_expiries(MetricsWriter& out, const InfoContext& context) {
  if (!context.report.settings->tls_contexts) return;
  std::set<std::pair<std::string, std::string>> written;  // two authorities may give out the same serial
  for (const cluster::CertificateExpiry& each : context.report.settings->tls_contexts->expiries()) {
    if (!written.emplace(each.subject, each.serial).second) continue;
    out.sample({{"subject", each.subject}, {"serial", each.serial}},
               std::to_string(each.time_s - context.report.now_ms / 1000));
  }
}

// ---- health and traces

void write_problem_states(MetricsWriter& out, const InfoContext& context) {
  const std::set<std::string_view> found = health::NodeMonitor::of(context.node).problem_names();
  for (const health::Check& check : health::checks()) {
    out.sample({{"problem", std::string(check.name)}, {"severity", std::string(check.severity_name())}},
               found.contains(check.name));
  }
}

void write_exported_spans(MetricsWriter& out, const InfoContext&) {
  out.sample({}, SpanQueue::instance().exported.load());
}

void write_dropped_spans(MetricsWriter& out, const InfoContext&) {
  out.sample({}, SpanQueue::instance().dropped.load());
}

// ---- the metrics that are no rows of figure_table.h

struct Metric {
  MetricFamily family;
  void (*write_samples)(MetricsWriter&, const InfoContext&);
};

constexpr Metric kMetrics[] = {
    {{"problem", "problem severity",
      "Whether this node reports the problem. CAPSTAN HEALTH has the details and the remedy."},
     write_problem_states},
    {{"operations_total", "consistency_level operation",
      "Data commands, scripts and transactions received from this node's clients."},
     write_operation_counts},
    {{"operation_duration_seconds", "consistency_level le",
      "Time from parsing an operation until its reply may be sent, with forwarding, commit, quorum and fsync. Blocking "
      "commands are left out."},
     write_operation_durations},
    {{"operations_unavailable_total", "consistency_level",
      "Operations that failed for lack of a leader, quorum or recent replica, with CLUSTERDOWN, TRYAGAIN, UNCERTAIN, "
      "NOREPLICAS or STALE."},
     write_for_each_level<&OperationStats::unavailable>},
    {{"operations_refused_total", "consistency_level",
      "Operations that were refused because of overload or a full disk, with OVERLOADED or MISCONF."},
     write_for_each_level<&OperationStats::refused>},
    {{"raft_is_leader", "shard", "Whether this node leads the shard."},
     write_for_each_shard<status_field<&ShardStatus::leads>>},
    {{"raft_has_leader", "shard", "Whether this node knows a leader of the shard."},
     write_for_each_shard<knows_leader>},
    {{"raft_term", "shard", "The current Raft term."}, write_for_each_shard<status_field<&ShardStatus::term>>},
    {{"raft_unplanned_elections_total", "shard",
      "Elections that this node has started without a leader's handover. Planned restarts raise only the term."},
     write_for_each_shard<status_field<&ShardStatus::unplanned_elections>>},
    {{"raft_commit_index", "shard", "The last Raft entry known to be committed."},
     write_for_each_shard<status_field<&ShardStatus::commit>>},
    {{"raft_applied_index", "shard", "The last Raft entry applied."},
     write_for_each_shard<status_field<&ShardStatus::applied>>},
    {{"unsettled_bytes", "shard", "EVENTUAL and LOCAL writes that are not settled through Raft yet."},
     write_for_each_shard<status_field<&ShardStatus::backlog_bytes>>},
    {{"sibling_reads_total", "shard",
      "Values read that had differing siblings, which are the results of concurrent writes."},
     write_for_each_shard<sibling_reads>},
    {{"keys", "shard", "Keys in this node's replica."}, write_for_each_shard<replica_keys>},
    {{"shard_keys", "shard", "Keys in the shard. Every node reports every shard, so aggregate with max, not sum."},
     write_shard_loads<&ShardLoad::keys>},
    {{"shard_bytes", "shard", "Estimated size of the shard's keys in one replica. Every node reports every shard."},
     write_shard_loads<&ShardLoad::bytes>},
    {{"shard_commands_per_second", "shard",
      "Commands that the shard's replicas run together. Every node reports every shard."},
     write_shard_loads<&ShardLoad::commands>},
    {{"shard_spanning_ratio", "shard",
      "The share of the shard's commands that belong to transactions across shards. Every node reports every shard."},
     write_spanning_ratios},
    {{"replication_lag_entries", "shard replica",
      "Committed Raft entries that a replica is not known to have. Only the shard's leader reports it."},
     write_replication_lags},
    {{"peer_up", "peer", "Whether this node reaches that node."}, write_reachable_peers},
    {{"journal_last_fsync_seconds", "", "Duration of the journal's latest fdatasync; the longest among the workers."},
     write_last_journal_sync},
    {{"slowest_sync_seconds", "",
      "The longest sync of any file that is still running, or has ended in the last 10 to 20 s."},
     write_slowest_sync},
    {{"journal_unsynced_bytes", "", "Journal bytes written but not synced."}, write_unsynced_bytes},
    {{"journal_disk_full", "", "Whether the disk has no room for another journal segment."}, write_journal_full},
    {{"backup_age_seconds", "",
      "Age of the last complete backup; absent without one. Only the replicas of shard 0 report it."},
     write_backup_age},
    {{"disk_free_bytes", "", "Space that the server may still use on the volume of its data directory."},
     write_free_space},
    {{"disk_size_bytes", "", "The used plus the free space on the volume of the data directory."}, write_volume_size},
    {{"certificate_expiry_seconds", "subject serial",
      "Time until a certificate in use, or one of its issuers, expires."},
     write_certificate_expiries},
    {{"trace_spans_exported_total", "", "Spans that the trace collector accepted."}, write_exported_spans},
    {{"trace_spans_dropped_total", "", "Spans lost to a full queue or a failed export."}, write_dropped_spans},
};

MetricFamily family_of(const Figure& figure) { return {figure.metric, "", figure.description}; }

}  // namespace

std::string_view MetricFamily::type() const {
  if (labels == "le" || labels.ends_with(" le")) return "histogram";
  return name.ends_with("_total") ? "counter" : "gauge";
}

std::vector<MetricFamily> metric_families() {
  std::vector<MetricFamily> families;
  for (const Metric& metric : kMetrics) families.push_back(metric.family);
  for (const Figure& figure : kFigures) {
    if (!figure.metric.empty()) families.push_back(family_of(figure));
  }
  return families;
}

std::string metrics_text(const InfoContext& context) {
  MetricsWriter out;
  for (const Metric& metric : kMetrics) {
    out.family(metric.family);
    metric.write_samples(out, context);
  }
  for (const Figure& figure : kFigures) {
    if (figure.metric.empty()) continue;
    out.family(family_of(figure));
    out.sample({}, context.report.figures.text(figure));
  }
  return out.take();
}

}  // namespace capstan
