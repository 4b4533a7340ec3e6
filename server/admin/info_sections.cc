// The list of INFO's sections, and those about modules, commands and health.
#include "server/admin/info_sections.h"

#include <algorithm>
#include <cmath>

#include "server/admin/health/node_monitor.h"
#include "server/node/node.h"
#include "server/table/command.h"
#include "server/table/modules.h"

namespace capstan {

void InfoText::title(std::string_view title) {
  using namespace std::string_view_literals;
  for (const std::string_view part : {text_.size() == 0 ? "# "sv : "\r\n# "sv, title, "\r\n"sv}) text_.append(part);
}

void InfoText::field(std::string_view name, std::string_view value) {
  text_.append(name);
  text_.push_back(':');
  text_.append(value);
  text_.append(std::string_view("\r\n"));
}

std::string InfoText::format(double value, int digits) { return fmt::format("{:.{}f}", value, digits); }

std::string InfoText::human(uint64_t bytes) {
  constexpr std::string_view kUnits = "BKMGTPE";
  if (bytes < 1024) return std::to_string(bytes) + "B";
  auto value = static_cast<double>(bytes);
  size_t unit = 0;
  while (value >= 1024) {
    value /= 1024;
    ++unit;
  }
  return format(value, 2) + kUnits[unit];
}

void InfoText::bytes(std::string_view name, uint64_t value) {
  field(name, value);
  field(std::string(name) + "_human", human(value));
}

void InfoText::figure(const Figures& values, FigureName name) {
  const Figure& row = kFigures[name.row()];
  field(row.name, values.text(row));
}

void InfoText::figures(const Figures& values, Figure::Section section) {
  for (const Figure& row : kFigures) {
    if (row.section == section) field(row.name, values.text(row));
  }
}

namespace {

// For a section that has nothing but figures.
template <Figure::Section section>
void write_figures(InfoText& text, const InfoContext& context) {
  text.figures(context.report.figures, section);
}

void write_modules(InfoText& text, const InfoContext&) {
  for (const BuiltInModule& each : kBuiltInModules) {
    text.field("module", "name=" + std::string(each.name) + ",ver=" + std::to_string(each.version) +
                             ",api=1,filters=0,usedby=[],using=[],options=[]");
  }
}

void write_commandstats(InfoText& text, const InfoContext& context) {
  const std::vector<CommandCounters>& totals = context.report.by_command;
  for (size_t i = 0; i < totals.size(); ++i) {
    const CommandCounters& command = totals[i];
    if (command.calls == 0 && command.rejected == 0 && command.failed == 0) continue;
    const double microseconds = static_cast<double>(command.nanoseconds) / 1000;
    const double per_call = command.calls == 0 ? 0 : microseconds / static_cast<double>(command.calls);
    text.field("cmdstat_" + command_full_name(command_by_number(i)),
               "calls=" + std::to_string(command.calls) + ",usec=" + InfoText::format(microseconds, 0) +
                   ",usec_per_call=" + InfoText::format(per_call, 2) + ",rejected_calls=" +
                   std::to_string(command.rejected) + ",failed_calls=" + std::to_string(command.failed));
  }
}

void write_errorstats(InfoText& text, const InfoContext& context) {
  for (const auto& [code, count] : context.report.errors)
    text.field("errorstat_" + code, "count=" + std::to_string(count));
}

// The upper end, in microseconds, of the bucket in which the percentile lies.
double percentile_us(const CommandCounters& command, double percent) {
  const auto wanted = static_cast<uint64_t>(std::ceil(static_cast<double>(command.calls) * percent / 100));
  uint64_t below = 0;
  for (size_t bucket = 0; bucket < kLatencyBuckets; ++bucket) {
    below += command.latencies[bucket];
    if (below >= wanted) return static_cast<double>(bucket_limit_ns(bucket)) / 1000;
  }
  return static_cast<double>(bucket_limit_ns(kLatencyBuckets - 1)) / 1000;
}

void write_latencystats(InfoText& text, const InfoContext& context) {
  const std::vector<CommandCounters>& totals = context.report.by_command;
  for (size_t i = 0; i < totals.size(); ++i) {
    if (totals[i].calls == 0) continue;
    std::string values;
    for (const auto& [name, percent] : {std::pair{"p50", 50.0}, {"p99", 99.0}, {"p99.9", 99.9}}) {
      values.append(values.empty() ? "" : ",").append(name).append("=");
      values.append(InfoText::format(percentile_us(totals[i], percent), 3));
    }
    text.field("latency_percentiles_usec_" + command_full_name(command_by_number(i)), values);
  }
}

void write_health(InfoText& text, const InfoContext& context) {
  const std::set<std::string_view> found = health::NodeMonitor::of(context.node).problem_names();
  std::string critical;
  std::string warnings;
  for (const health::Check& check : health::checks()) {
    std::string& list = check.severity == health::Severity::kCritical ? critical : warnings;
    if (found.contains(check.name)) list.append(list.empty() ? "" : ",").append(check.name);
  }
  text.field("health_critical", critical);
  text.field("health_warning", warnings);
}

constexpr InfoSection kSections[] = {
    {"server", "Server", true, write_server},
    {"clients", "Clients", true, write_figures<Figure::kClients>, {.clients = true}},
    {"memory", "Memory", true, write_memory, {.clients = true, .memory = true}},
    {"persistence", "Persistence", true, write_persistence},
    {"stats", "Stats", true, write_figures<Figure::kStats>, {.clients = true, .keys = true}},
    {"replication", "Replication", true, write_replication},
    {"cpu", "CPU", true, write_cpu},
    {"modules", "Modules", true, write_modules},
    {"commandstats", "Commandstats", false, write_commandstats, {.commands = true}},
    {"errorstats", "Errorstats", true, write_errorstats, {.clients = true}},
    {"latencystats", "Latencystats", false, write_latencystats, {.commands = true}},
    {"cluster", "Cluster", true, write_cluster},
    {"sentinel", "Sentinel", false, write_sentinel},
    {"quorum", "Quorum", true, write_quorum},
    {"transactions", "Transactions", true, write_figures<Figure::kTransactions>},
    {"raft", "Raft", true, write_raft},
    {"gossip", "Gossip", true, write_gossip},
    {"journal", "Journal", true, write_journal},
    {"lmdb", "LMDB", true, write_figures<Figure::kLmdb>},
    {"backup", "Backup", true, write_backup, {.keys = true}},
    {"health", "Health", true, write_health},
    {"shards", "Shards", true, write_shards, {.keys = true}},
    {"keyspace", "Keyspace", true, write_keyspace, {.keys = true}},
};

}  // namespace

std::span<const InfoSection> info_sections() { return kSections; }

}  // namespace capstan
