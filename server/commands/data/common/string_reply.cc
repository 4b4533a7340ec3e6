#include "server/commands/data/common/string_reply.h"

#include <algorithm>

#include "server/commands/data/common/string_pieces.h"

namespace capstan {

Lookup reply_if_string(Call& call, const KeyRef& key, uint64_t offset, uint64_t length) {
  const LoadedKey& loaded = call.eval().view().load(key);
  const bool is_chunked = loaded.exists && loaded.kind == ElementKind::kString && !loaded.is_decoded &&
                          loaded.string_form.has(lmdb_store::kShapeChunked);
  if (!is_chunked || offset >= loaded.string_form.size || length == 0 || call.reply().over_limit()) {
    const StringRead read = call.eval().strings().range(key, offset, length);
    if (read.lookup == Lookup::kFound) reply_string(call, read);
    return read.lookup;
  }
  length = std::min(length, loaded.string_form.size - offset);
  call.eval().memory().charge(length);
  char* room = nullptr;
  visit_string(call.eval(), key, offset, length, [&](uint64_t at, std::string_view bytes) {
    // Not earlier, because the command runs again if it has to wait for the disk.
    if (room == nullptr) room = call.reply().bulk_room(length);
    bytes.copy(room + (at - offset), bytes.size());
    return true;
  });
  return Lookup::kFound;
}

}  // namespace capstan
