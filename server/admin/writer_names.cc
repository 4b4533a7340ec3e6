#include "server/admin/writer_names.h"

#include <set>

#include "server/commands/data/common/version_text.h"

namespace capstan::health {

Rows writer_rows(const NodeReport& report) {
  Rows rows;
  for (const ShardStatus& shard : report.topology.shards()) {
    for (const WriterStatus& writer : shard.writers) {
      if (const cluster::Node* const node = report.settings->cluster->find(writer.node))
        rows.emplace_back()
            .set("writer", VersionText(writer.log.value).view())
            .set("owner", node->name)
            .set("zone", node->zone);
    }
  }
  return rows;
}

Rows merge_writers(const Rows& reported) {
  Rows entries;
  std::set<std::string> seen;
  for (const Row& row : reported) {
    if (seen.insert(row.text("writer")).second) entries.emplace_back(row).set("node", row.text("owner")).erase("owner");
  }
  return entries;
}

}  // namespace capstan::health
