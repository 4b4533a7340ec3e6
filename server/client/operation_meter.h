// Counts, times and samples the operations that the dispatcher starts: commands on data, and transactions.
#pragma once

#include "server/client/connection.h"
#include "server/stats/operation_stats.h"

namespace capstan {

class ClientContext;

class OperationMeter {
 public:
  // Lives while a command is dispatched. A reply that comes later takes Connection::operation along to its place;
  // otherwise the operation ends here.
  class [[nodiscard]] Dispatch {
   public:
    Dispatch(OperationStats& stats, Connection& connection)
        : stats_(stats), connection_(connection), reply_start_(connection.output().size()) {}
    Dispatch(const Dispatch&) = delete;
    ~Dispatch() {
      std::string_view reply = connection_.output().view();
      reply.remove_prefix(std::min(reply_start_, reply.size()));
      stats_.finish(connection_.operation, reply);
    }

   private:
    OperationStats& stats_;
    Connection& connection_;
    const size_t reply_start_;
  };

  OperationMeter(ClientContext& context, OperationStats& stats) : context_(context), stats_(stats) {}

  // The operations that follow started at this time.
  void set_start(int64_t now_ns) { started_ns_ = now_ns; }
  // Draws the number of operations until the next sampled one.
  void schedule_sample();

  // For a data command on the fast path, which is never traced.
  Dispatch measure(Connection& connection, const CommandSpec& spec, Level level) {
    PendingOperation& operation = connection.operation;
    operation.level = static_cast<uint8_t>(level);
    operation.started_ns = (spec.flags & kBlocking) == 0 ? started_ns_ : PendingOperation::kUntimed;
    if (spec.number) stats_.count(*spec.number, operation.level);
    if (--until_sample_ == 0) [[unlikely]]
      request_sample();
    return {stats_, connection};
  }
  // For any command. If it is sampled, consistency.trace becomes the context of its span.
  Dispatch measure_and_trace(Connection& connection, const CommandSpec& spec, Consistency& consistency);

 private:
  void request_sample();
  TraceContext choose_parent(const Connection& connection, const TraceContext& requested);

  ClientContext& context_;
  OperationStats& stats_;
  int64_t started_ns_ = 0;
  int64_t until_sample_ = INT64_MAX;
};

}  // namespace capstan
