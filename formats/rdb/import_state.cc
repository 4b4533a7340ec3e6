#include "formats/rdb/import_state.h"

#include <algorithm>

namespace capstan::rdb {

void UnfinishedImport::merge(const UnfinishedImport& of_other_shard) {
  state = std::max(state, of_other_shard.state);
  running &= of_other_shard.running;
}

std::string UnfinishedImport::describe() const {
  if (source == kPromotedWithHeldTtls)
    return "the promoted cluster has TTLs that an import was holding; those keys expire a week late until import "
           "--finish";
  if (source == kPromotedOverLimit)
    return "the promoted cluster's keys may exceed its maxmemory; it evicts nothing until import --finish";
  const std::string name = "the import of " + source;
  const std::string kept = snapshot.empty() ? "" : ", kept in " + snapshot;
  // The lease outlasts a killed importer, so the operator may need the file's name even now.
  if (running && state == ImportState::kLoading) return name + " has not loaded all of its snapshot yet" + kept;
  if (state == ImportState::kStale) return name + " has keys that lack writes";
  if (running) return name + " has not cut over yet";
  if (state != ImportState::kLoading) return name + " ended before its cut-over";
  return name + " was interrupted while it loaded its snapshot" + kept;
}

}  // namespace capstan::rdb
