// Serves another protocol than RESP on top of a Connection. The gateway owns the socket, passes commands to
// Connection::process() and receives their replies once these may leave. So authentication, limits, routing and
// durability are the same for every protocol.
#pragma once

#include <cstddef>
#include <string_view>

#include "server/stats/trace_context.h"

namespace capstan {

class Gateway {
 public:
  // A reply of this size passes beyond max_reply_bytes(), so that a refusal is not reported as an execution.
  static constexpr size_t kShortReplyBytes = 1024;

  // Returns how many bytes it has taken. The connection offers the rest again when it is listed for output. It must not
  // run commands from here.
  virtual size_t take_replies(std::string_view bytes) = 0;
  // The connection is dead, and makes no further call.
  virtual void on_closed() = 0;
  // The parent of the spans of the commands that run now.
  virtual TraceContext trace() const = 0;
  // For the replies of those commands together. The gateway may get kReplyOverLimit for one that does not fit.
  virtual size_t max_reply_bytes() const = 0;
  // The replies that the gateway has taken and not sent yet count towards maxmemory-clients.
  virtual size_t memory_bytes() const = 0;
  // Whether the client has for seconds read nothing of them.
  virtual bool is_stalled() const = 0;

 protected:
  ~Gateway() = default;
};

}  // namespace capstan
