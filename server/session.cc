#include "server/session.h"

#include "server/worker.h"

namespace capstan {

RequestOrigin Session::origin(uint64_t place, uint32_t part) const {
  return {{worker.index(), part, id, place}, database, protocol};
}

void LaterReply::send(std::string_view bytes) const { worker_->deliver(address_, bytes, 0); }

}  // namespace capstan
