#include "server/table/new_data.h"

#include "server/eval/bulk_format.h"
#include "server/table/call.h"

namespace capstan {

bool require_new_data_support(Call& call, std::string_view what) {
  const bool is_upgraded = supports(call.eval().protocol_version(), Capability::kNewCommands);
  if (is_upgraded && !feeds_released_link(call.eval().keyspace())) return true;
  reply_error(call, "ERR " + std::string(what) + " are not available until " +
                        (is_upgraded ? "the standby and its link are upgraded"
                                     : "all nodes are upgraded to protocol version 3"));
  return false;
}

bool require_kind_support(Call& call, ElementKind kind) {
  return !is_new_kind(kind) || require_new_data_support(call, "JSON documents and Bloom filters");
}

}  // namespace capstan
