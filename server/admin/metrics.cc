#include "server/admin/metrics.h"

#include <absl/strings/str_replace.h>

#include <charconv>
#include <filesystem>
#include <map>
#include <numeric>

#include "lmdb-store/io/sync_timer.h"
#include "server/admin/health/node_monitor.h"
#include "server/config/tls_contexts.h"
#include "server/node/node.h"
#include "server/process/text.h"

namespace capstan {
namespace {

class MetricsWriter {
 public:
  using Labels = std::initializer_list<std::pair<std::string_view, std::string>>;

  // The name lacks the common prefix. Without a type, a name that ends in _total is a counter, and any other a gauge.
  void family(std::string_view name, std::string_view description, std::string_view type = {}) {
    name_ = "kvstore_" + std::string(name);
    if (type.empty()) type = name.ends_with("_total") ? "counter" : "gauge";
    text_.append("# HELP ").append(name_).append(" ").append(description).append("\n");
    text_.append("# TYPE ").append(name_).append(" ").append(type).append("\n");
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

// ---- the rows of figure_table.h

void write_figure_metrics(MetricsWriter& out, const Figures& figures) {
  for (const Figure& figure : kFigures) {
    if (figure.metric.empty()) continue;
    out.family(figure.metric, figure.description);
    out.sample({}, figures.text(figure));
  }
}

// ---- operations

uint64_t sum_over_workers(Node& node, absl::FunctionRef<uint64_t(const OperationStats&)> figure) {
  uint64_t sum = 0;
  for (unsigned i = 0; i < node.workers(); ++i) sum += figure(node.worker(i).stats().operations());
  return sum;
}

// The common operations are listed from the start, because rate() misses the increase that creates a series.
void write_operation_counts(MetricsWriter& out, Node& node) {
  out.family("operations_total", "Data commands and transactions received from this node's clients.");
  for (size_t level = 0; level < kLevelCount; ++level) {
    std::map<std::string, uint64_t> counts = {{"get", 0}, {"set", 0}, {"put", 0}, {"delete", 0}};
    for (size_t command = 0; command < command_count(); ++command) {
      const uint64_t count =
          sum_over_workers(node, [=](const auto& stats) { return stats.operations(command, level); });
      if (count == 0) continue;
      const std::string name = command_full_name(command_by_number(command));
      counts[name.starts_with("kv.") ? name.substr(3) : name] += count;
    }
    for (const auto& [name, count] : counts)
      out.sample({{"consistency_level", level_label(level)}, {"operation", name}}, count);
  }
}

void write_operation_durations(MetricsWriter& out, Node& node) {
  out.family("operation_duration_seconds", "Time to the reply, with forwarding, commit, quorum and fsync.",
             "histogram");
  const auto& bounds = DurationHistogram::kBoundsUs;
  for (size_t level = 0; level < kLevelCount; ++level) {
    const std::pair<std::string_view, std::string> label("consistency_level", level_label(level));
    uint64_t count = 0;
    for (size_t i = 0; i <= bounds.size(); ++i) {
      count += sum_over_workers(node, [=](const auto& stats) { return stats.durations(level).buckets[i].get(); });
      out.sample({label, {"le", i < bounds.size() ? metric_seconds(bounds[i]) : "+Inf"}}, count, "_bucket");
    }
    const uint64_t sum_us =
        sum_over_workers(node, [=](const auto& stats) { return stats.durations(level).sum_us.get(); });
    out.sample({label}, metric_seconds(static_cast<int64_t>(sum_us)), "_sum");
    out.sample({label}, count, "_count");
  }
}

void write_unavailable_operations(MetricsWriter& out, Node& node) {
  out.family("operations_unavailable_total", "Operations that failed for lack of a leader, quorum or recent replica.");
  for (size_t level = 0; level < kLevelCount; ++level) {
    out.sample({{"consistency_level", level_label(level)}},
               sum_over_workers(node, [=](const auto& stats) { return stats.unavailable(level); }));
  }
  out.family("operations_refused_total", "Operations that were refused because of overload or a full disk.");
  for (size_t level = 0; level < kLevelCount; ++level) {
    out.sample({{"consistency_level", level_label(level)}},
               sum_over_workers(node, [=](const auto& stats) { return stats.refused(level); }));
  }
}

// ---- shards, nodes and journals

struct ShardMetric {
  std::string_view name;
  std::string_view description;
  uint64_t (*value)(const ShardReport&);
};

constexpr ShardMetric kShardMetrics[] = {
    {"raft_is_leader", "Whether this node leads the shard.",
     [](const ShardReport& s) -> uint64_t { return s.status.leads; }},
    {"raft_has_leader", "Whether this node knows a leader of the shard.",
     [](const ShardReport& s) -> uint64_t { return s.status.leads || !s.status.leader.empty(); }},
    {"raft_term", "The current Raft term.", [](const ShardReport& s) { return s.status.term; }},
    {"raft_unplanned_elections_total", "Elections that this node has started without a leader's handover.",
     [](const ShardReport& s) { return s.status.unplanned_elections; }},
    {"raft_commit_index", "The last Raft entry known to be committed.",
     [](const ShardReport& s) { return s.status.commit; }},
    {"raft_applied_index", "The last Raft entry applied.", [](const ShardReport& s) { return s.status.applied; }},
    {"unsettled_bytes", "EVENTUAL and LOCAL writes that are not settled through Raft yet.",
     [](const ShardReport& s) { return s.status.backlog_bytes; }},
    {"sibling_reads_total", "Values read that had differing siblings.",
     [](const ShardReport& s) { return s.conflicts_read; }},
    {"keys", "Keys in this node's replica.",
     [](const ShardReport& s) { return std::accumulate(s.keys.begin(), s.keys.end(), uint64_t{0}); }},
};

void write_shard_metrics(MetricsWriter& out, const NodeReport& report, const SlotTable& table) {
  for (const ShardMetric& metric : kShardMetrics) {
    out.family(metric.name, metric.description);
    for (const WorkerReport& worker : report) {
      for (const ShardReport& shard : worker.shards) {
        if (table.contains(shard.id)) out.sample({{"shard", std::to_string(shard.id)}}, metric.value(shard));
      }
    }
  }
}

struct LoadMetric {
  std::string_view name;
  std::string_view description;
  uint64_t ShardLoad::*figure;
};

constexpr LoadMetric kLoadMetrics[] = {
    {"shard_keys", "Keys in the shard, wherever its replicas are.", &ShardLoad::keys},
    {"shard_bytes", "Estimated size of the shard's keys in one replica.", &ShardLoad::bytes},
    {"shard_commands_per_second", "Commands that the shard's replicas run together.", &ShardLoad::commands},
};

void write_load_metrics(MetricsWriter& out, const Topology& topology) {
  for (const LoadMetric& metric : kLoadMetrics) {
    out.family(metric.name, metric.description);
    for (const ShardStatus& shard : topology.shards()) {
      if (shard.load) out.sample({{"shard", std::to_string(shard.id)}}, (*shard.load).*metric.figure);
    }
  }
  out.family("shard_spanning_ratio", "The share of those commands that belong to transactions across shards.");
  for (const ShardStatus& shard : topology.shards()) {
    if (shard.load) out.sample({{"shard", std::to_string(shard.id)}}, std::to_string(spanning_share(*shard.load)));
  }
}

void write_peer_metrics(MetricsWriter& out, const Topology& topology) {
  out.family("replication_lag_entries", "Committed Raft entries that a replica lacks, reported by the leader.");
  for (const ShardStatus& shard : topology.shards()) {
    if (!shard.leads) continue;
    for (const Topology::Holder& holder : topology.holders(shard)) {
      out.sample({{"shard", std::to_string(shard.id)}, {"replica", holder.member->node->name}},
                 shard.commit - std::min(shard.commit, holder.offset));
    }
  }
  out.family("peer_up", "Whether this node reaches that node.");
  for (const Topology::Member& member : topology.members()) out.sample({{"peer", member.node->name}}, !member.failing);
}

void write_journal_metrics(MetricsWriter& out, const NodeReport& report) {
  int64_t sync_ns = 0;
  uint64_t unsynced = 0;
  bool full = false;
  for (const WorkerReport& worker : report) {
    sync_ns = std::max(sync_ns, worker.journal.last_sync_ns);
    unsynced += worker.journal.written - std::min(worker.journal.synced, worker.journal.written);
    full |= worker.journal.full;
  }
  out.family("journal_last_fsync_seconds", "Duration of the latest fdatasync; the longest among the workers.");
  out.sample({}, metric_seconds(sync_ns / 1000));
  out.family("slowest_sync_seconds", "The longest sync of any file that is running or has just ended.");
  out.sample({}, metric_seconds(lmdb_store::SyncTimer::slowest_ms() * 1000));
  out.family("journal_unsynced_bytes", "Journal bytes written but not synced.");
  out.sample({}, unsynced);
  out.family("journal_disk_full", "Whether the disk has no room for another journal segment.");
  out.sample({}, full);
}

// ---- backups, disk and certificates; an unknown value has no sample

void write_backup_age(MetricsWriter& out, const InfoContext& context) {
  out.family("backup_age_seconds", "Age of the last complete backup, reported by the replicas of shard 0.");
  for (const WorkerReport& worker : context.report) {
    for (const ShardReport& shard : worker.shards) {
      if (shard.id == 0 && shard.feed.last_backup_ms != 0)
        out.sample({}, metric_seconds(std::max<int64_t>(context.now_ms - shard.feed.last_backup_ms, 0) * 1000));
    }
  }
}

void write_disk_metrics(MetricsWriter& out, const Settings& settings) {
  std::error_code error;
  const std::filesystem::space_info disk = std::filesystem::space(settings.directory, error);
  if (error) return;
  out.family("disk_free_bytes", "Space that the server may still use on the volume of its data directory.");
  out.sample({}, disk.available);
  out.family("disk_size_bytes", "The used and the free space of that volume.");
  out.sample({}, disk.capacity - disk.free + disk.available);
}

void write_certificate_metrics(MetricsWriter& out, const InfoContext& context) {
  out.family("certificate_expiry_seconds", "Time until a certificate in use, or one of its issuers, expires.");
  if (!context.settings.tls_contexts) return;
  std::set<std::pair<std::string, std::string>> written;  // two authorities may give out the same serial
  for (const cluster::CertificateExpiry& each : context.settings.tls_contexts->expiries()) {
    if (!written.emplace(each.subject, each.serial).second) continue;
    out.sample({{"subject", each.subject}, {"serial", each.serial}},
               std::to_string(each.time_s - context.now_ms / 1000));
  }
}

void write_problem_metrics(MetricsWriter& out, Node& node) {
  const std::set<std::string_view> found = health::NodeMonitor::of(node).problem_names();
  out.family("problem", "Whether this node reports the problem. CAPSTAN HEALTH has the details and the remedy.");
  for (const health::Check& check : health::checks()) {
    out.sample({{"problem", std::string(check.name)}, {"severity", std::string(check.severity_name())}},
               found.contains(check.name));
  }
}

}  // namespace

std::string metrics_text(const InfoContext& context) {
  MetricsWriter out;
  write_problem_metrics(out, context.node);
  write_operation_counts(out, context.node);
  write_operation_durations(out, context.node);
  write_unavailable_operations(out, context.node);
  write_figure_metrics(out, context.figures);
  write_shard_metrics(out, context.report, context.topology.slot_table());
  write_load_metrics(out, context.topology);
  write_peer_metrics(out, context.topology);
  write_journal_metrics(out, context.report);
  write_backup_age(out, context);
  write_disk_metrics(out, context.settings);
  write_certificate_metrics(out, context);
  out.family("trace_spans_exported_total", "Spans that the collector accepted.");
  out.sample({}, SpanQueue::instance().exported.load());
  out.family("trace_spans_dropped_total", "Spans lost to a full queue or a failed export.");
  out.sample({}, SpanQueue::instance().dropped.load());
  return out.take();
}

}  // namespace capstan
