// INFO's sections: Redis 7.0's with its names of fields, as far as there is something true to say, and ours.
#pragma once

#include <spdlog/fmt/fmt.h>

#include <concepts>
#include <cstdint>
#include <initializer_list>
#include <span>
#include <string>
#include <string_view>

#include "server/admin/node_report.h"
#include "server/admin/sentinel_view.h"
#include "server/admin/topology.h"

namespace capstan {

class Node;

class InfoText {
 public:
  void title(std::string_view title);
  void field(std::string_view name, std::string_view value);
  template <std::integral T>
  void field(std::string_view name, T value) {
    const fmt::format_int digits(+value);  // a bool becomes a number
    field(name, std::string_view(digits.data(), digits.size()));
  }
  void real(std::string_view name, double value, int digits = 2) { field(name, format(value, digits)); }
  // Fields of Redis mechanisms that Capstan does not have, such as forks; monitoring tools expect them.
  void zeros(std::initializer_list<std::string_view> names) {
    for (const std::string_view name : names) field(name, 0);
  }
  // The field, and <name>_human: "1.50M".
  void bytes(std::string_view name, uint64_t value);
  // One row of figure_table.h, or all rows of a section.
  void figure(const Figures& values, FigureName name);
  void figures(const Figures& values, Figure::Section section);
  std::string text() const { return fmt::to_string(text_); }

  static std::string format(double value, int digits);
  static std::string human(uint64_t bytes);

 private:
  fmt::memory_buffer text_;
};

struct InfoContext {
  Node& node;
  const NodeReport& report;
  SentinelView::Client client = {};
  ReportedRole role = ReportedRole::kOwn;
  bool appears_standalone = false;

  bool reports_cluster() const { return report.topology.clustered() && !appears_standalone; }
};

struct InfoSection {
  std::string_view name;
  std::string_view title;
  bool by_default = true;
  void (*write)(InfoText& text, const InfoContext& context) = nullptr;
  ReportParts parts = {};  // that `write` reads
};

// In the order in which INFO writes them.
std::span<const InfoSection> info_sections();

// info_process.cc: the process and what it runs on.
void write_server(InfoText& text, const InfoContext& context);
void write_memory(InfoText& text, const InfoContext& context);
void write_cpu(InfoText& text, const InfoContext& context);
// info_cluster.cc: the shards' groups, and what of them Redis has words for.
void write_replication(InfoText& text, const InfoContext& context);
void write_replication(InfoText& text, const Topology& topology, std::string_view run_id,
                       ReportedRole role = ReportedRole::kOwn);
void write_sentinel(InfoText& text, const InfoContext& context);
void write_quorum(InfoText& text, const InfoContext& context);
void write_cluster(InfoText& text, const InfoContext& context);
void write_raft(InfoText& text, const InfoContext& context);
void write_raft(InfoText& text, const Topology& topology);
// info_gossip.cc
void write_gossip(InfoText& text, const InfoContext& context);
// info_storage.cc: data and durability.
void write_persistence(InfoText& text, const InfoContext& context);
void write_journal(InfoText& text, const InfoContext& context);
void write_backup(InfoText& text, const InfoContext& context);
void write_shards(InfoText& text, const InfoContext& context);
void write_keyspace(InfoText& text, const InfoContext& context);

}  // namespace capstan
