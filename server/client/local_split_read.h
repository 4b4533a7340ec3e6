// MGET, EXISTS and similar reads whose keys lie in several shards of the connection's own worker, on a single node.
// Nothing else runs on those shards meanwhile, so reading key by key is atomic and needs no locks.
#pragma once

#include "server/client/session.h"
#include "server/table/router.h"

namespace capstan {

inline bool is_split_read(const CommandSpec& spec) {
  return spec.scope == Scope::kSplit && (spec.flags & kReadonly) != 0 && spec.keys.first == 1 && spec.keys.last == -1;
}

// Appends the reply. Returns false, with `out` unchanged, if some key cannot be read at once.
// Precondition: is_split_read(), the node is not in a cluster, and the connection has no outstanding command.
bool read_across_own_shards(Session& session, const CommandSpec& spec, Router::Words words, resp::OutputBuffer& out);

}  // namespace capstan
