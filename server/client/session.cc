#include "server/client/session.h"

#include "server/client/client_host.h"

namespace capstan {

RequestOrigin Session::origin(uint64_t place, uint32_t part) const {
  return {.reply_to = {host.index(), part, id, place},
          .database = database,
          .protocol = protocol,
          .max_reply_bytes = connection.max_reply_bytes(),
          .confined = is_confined(),
          .wrote_weakly = wrote_alone,
          .no_touch = no_touch,
          .tracks_keys = has(kTracking),
          .lost_ms = connection.pipeline.lost_ms()};
}

void LaterReply::send(std::string_view bytes) const { host_->deliver(address_, bytes, 0); }

void LaterReply::compose(absl::FunctionRef<void(resp::Writer&)> write) const {
  resp::OutputBuffer out;
  resp::Writer writer(out, protocol_);
  write(writer);
  send(out.view());
}

}  // namespace capstan
