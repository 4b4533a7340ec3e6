// One evhttp connection, with the limits that evhttp lacks: deadlines for a whole request and for each piece of a
// response, a bound on buffered input, and JSON in place of its HTML error pages. It is destroyed from evhttp's close
// callback.
#pragma once

#include <event2/buffer.h>
#include <event2/http.h>

#include <functional>

#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/http/event_owner.h"
#include "server/http/message.h"

namespace capstan::http {

class Transport {
 public:
  // `buffered_bytes` is shared by the worker's transports. `on_resize` is called when response_bytes() has changed,
  // and `on_part_sent` when is_sending_part() has become false.
  Transport(ClientHost& host, evhttp_connection* connection, uint64_t& buffered_bytes, std::function<void()> on_resize,
            std::function<void()> on_part_sent);
  Transport(const Transport&) = delete;
  ~Transport();

  int descriptor() const;
  // nullptr without TLS.
  const ssl_st* tls_connection() const;
  // The client may send one small request, and the connection closes after the response.
  void restrict_to_one_request();
  // Throws a Refusal if the request's length is ambiguous. In either case send() must follow.
  Request receive(evhttp_request* request);
  // Invalidates the view of the request's body.
  void free_body();
  void send(Response response);
  // Whether an incomplete response has begun.
  bool expects_part() const { return expects_part_; }
  bool is_sending_part() const { return is_sending_part_; }
  // Precondition: expects_part() && !is_sending_part(). The part is not empty.
  void send_part(ResponseBody part, bool is_last);
  // The memory of a large response that the client has not read yet.
  size_t response_bytes() const { return response_bytes_; }
  // Whether the client has for seconds read nothing of that response.
  bool is_stalled() const;
  // Never destroys this object before it returns.
  void close_soon();
  void check_timeout();

 private:
  static void on_input(evbuffer* input, const evbuffer_cb_info* change, void* self);
  static void on_output(evbuffer* output, const evbuffer_cb_info* change, void* self);
  static void on_piece_sent(evhttp_connection*, void* self);
  static void on_deferred(evutil_socket_t, short, void* self);
  static void on_error_sent(bufferevent* stream, void* self);
  static void on_unwanted_input(bufferevent* stream, void*);
  static void on_end_after_error(bufferevent*, short, void* self);
  void send_piece();
  void count_response();
  void replace_error_page();
  void set_buffered(uint64_t bytes);
  void ask_for_turn();
  void restart_timeout();
  uint64_t max_body_bytes() const;

  ClientHost& host_;
  evhttp_connection* const connection_;
  bufferevent* const stream_;
  const EventOwner<event> deferred_;
  std::optional<HandshakeQueue::Entry> handshake_;  // until the first decrypted input
  ClientShares& shares_ = host_.clients().shares();
  const uint64_t id_ = shares_.next_http_id();
  uint64_t& all_buffered_bytes_;
  uint64_t buffered_bytes_ = 0;
  const std::function<void()> on_resize_;
  const std::function<void()> on_part_sent_;
  evhttp_request* request_ = nullptr;  // from receive() until evhttp has the last piece of the response
  ResponseBody body_;                  // the pieces that evhttp does not have yet
  size_t response_bytes_ = 0;
  int64_t last_output_ms_ = 0;
  int64_t waiting_since_ms_ = 0;
  bool expects_part_ = false;
  bool is_sending_part_ = false;  // one that is not the last
  bool last_request_ = false;
  bool discards_input_ = false;
  bool closing_ = false;
  bool awaits_turn_ = false;  // to be read
};

}  // namespace capstan::http
