// Asks each node of the source for its weak writes, which reach the feed only through the shard's leader.
#pragma once

#include "tools/commands/migration/export_source.h"
#include "tools/export/export_position.h"

namespace capstan::tools {

class WeakWrites {
 public:
  WeakWrites(ExportSource& source, const SlotTable& table);

  bool has_table(const SlotTable& table) const { return table.ranges() == table_.ranges(); }
  // Whether the position includes all weak writes that the nodes had when they were asked.
  bool are_exported(const ExportPosition& position) const;
  // Why the answers may lack some weak writes, so that the nodes must be asked again; empty if they are complete.
  std::string obstacle() const;

 private:
  void ask(const ExportSource& source, ServerConnection& server);

  SlotTable table_;
  std::multimap<ShardId, Clock> clocks_;
  std::set<std::string> unreached_;  // the names of nodes
  bool has_hints_ = false;
  bool has_open_replica_ = false;  // which has not applied the source's fence
};

}  // namespace capstan::tools
