// An HTTP client as an ordinary client of the server. For one request at a time it authenticates, runs the endpoint's
// commands on its Connection, and turns their replies into the response.
#pragma once

#include "resp/reply.h"
#include "server/client/shard_calls.h"
#include "server/http/hangup_watch.h"
#include "server/http/routes.h"
#include "server/http/transport.h"

namespace capstan::http {

class Client final : public Gateway, private Transport::Owner {
 public:
  // Takes the descriptor over. `on_end` must destroy this object.
  Client(ClientHost& host, int descriptor, bool tls, uint64_t& buffered_bytes, std::function<void()> on_end);
  ~Client();

  // By protected mode.
  bool refused() const { return refusal_.has_value(); }
  bool is_in_reserve() const { return connection_ != nullptr && connection_->session.has(kInReserve); }
  void check_timeout() { transport_.check_timeout(); }

  size_t take_replies(std::string_view bytes) override;
  void on_closed() override;
  TraceContext trace() const override { return span_ ? span_->context() : TraceContext(); }
  size_t max_reply_bytes() const override { return exchange_.writes.empty() ? exchange_.max_reply_bytes : SIZE_MAX; }
  size_t memory_bytes() const override { return transport_.response_bytes() + deferred_bytes_; }
  bool is_stalled() const override { return transport_.is_stalled(); }

 private:
  void serve(const Request& request) override;
  void on_resize() override { count_memory(); }
  void on_part_sent() override;
  void on_end() override { std::exchange(on_end_, nullptr)(); }

  static void on_proceed(evutil_socket_t, short, void* self);
  void proceed();
  Exchange endpoint_exchange();
  bool has_room_for_body();
  void begin_trace();
  void run(Exchange exchange);
  void claim_key();
  Json decode_within_limit(std::string_view reply);
  Json result_of_write(std::string_view reply);
  bool has_room_for_response(size_t bytes) const;
  void count_memory();
  void send_part(bool is_last);
  void finish_exchange();
  void respond(Response response);
  void end_request(int status);
  void reset_session();

  ClientHost& host_;
  std::function<void()> on_end_;
  Transport transport_;
  const EventOwner<event> proceed_event_;
  Connection* connection_ = nullptr;  // nullptr once it is closed
  std::optional<Response> refusal_;
  bool sends_last_response_ = false;

  // Of the current request.
  Request request_;
  const Route* route_ = nullptr;
  Exchange exchange_;
  Header header_;
  std::optional<ShardCalls> claims_;
  resp::ReplyParser reply_parser_;
  size_t reply_count_ = 0;  // of the exchange
  size_t decoded_bytes_ = 0;
  size_t deferred_bytes_ = 0;  // of the long results of writes in replies_
  Json replies_;               // without those that have been sent
  std::optional<HangupWatch> hangup_watch_;
  std::unique_ptr<Span> span_;
};

}  // namespace capstan::http
