// The socket of one HTTP client. It reads a request, writes its response, and only then turns to the next request. It
// enforces the deadlines for a whole request and for each piece of a response, and the bounds on buffered input.
#pragma once

#include "cluster/net/channel.h"
#include "resp/output_buffer.h"
#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/http/event_owner.h"
#include "server/http/request_reader.h"
#include "server/http/response_head.h"

namespace capstan::http {

class Transport {
 public:
  class Owner {
   public:
    // It must answer with send() or close_soon(), now or later.
    virtual void serve(const Request& request) = 0;
    // response_bytes() has changed.
    virtual void on_resize() = 0;
    // is_sending_part() has become false. Never called from within send() or send_part().
    virtual void on_part_sent() = 0;
    // It destroys the transport.
    virtual void on_end() = 0;

   protected:
    ~Owner() = default;
  };

  // Takes the descriptor over. `buffered_bytes` is shared by the worker's transports.
  Transport(ClientHost& host, int descriptor, bool tls, uint64_t& buffered_bytes, Owner& owner);
  Transport(const Transport&) = delete;
  ~Transport();

  int descriptor() const { return channel_.descriptor(); }
  // nullptr without TLS.
  const ssl_st* tls_connection() const { return channel_.tls_connection(); }
  // For the log.
  void set_peer_address(std::string address) { peer_address_ = std::move(address); }
  // The client may send one small request, and the connection closes after the response.
  void restrict_to_one_request() { last_request_ = true; }
  // Invalidates the view of the request's body.
  void free_body() { reader_.free_body(); }
  // Invalidates all views of the request.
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
  enum class State : uint8_t {
    kReading,
    kServing,
    kResponding,
    kDiscarding,  // the input behind the last request
    kClosing,
  };

  static void on_readable(evutil_socket_t, short, void* self);
  static void on_writable(evutil_socket_t, short, void* self);
  static void on_closing(evutil_socket_t, short, void* self);
  void want_reads(bool wanted);
  void want_writes(bool wanted);
  void note_socket_error();

  void receive();
  std::string_view receive_bytes();
  void parse(std::string_view received);
  void await_rest_of_request();
  void ask_for_turn();
  void set_buffered(uint64_t bytes);

  bool has_output() const { return sent_bytes_ < output_.size() || channel_.unsent() > 0; }
  void add_piece();
  void write();
  void finish_response();
  void count_response();

  void restart_timeout();
  uint64_t max_body_bytes() const;

  ClientHost& host_;
  Owner& owner_;
  cluster::Channel channel_;
  const EventOwner<event> readable_;
  const EventOwner<event> writable_;
  const EventOwner<event> closing_;
  std::optional<HandshakeQueue::Entry> handshake_;  // until it is done
  std::string peer_address_;
  std::string tls_failure_;
  ClientShares& shares_ = host_.clients().shares();
  const uint64_t id_ = shares_.next_http_id();
  State state_ = State::kReading;
  bool wants_reads_ = false;
  bool wants_writes_ = false;
  bool last_request_ = false;
  int64_t waiting_since_ms_ = 0;

  RequestReader reader_;
  resp::OutputBuffer input_;  // what the reader has not taken
  uint64_t& all_buffered_bytes_;
  uint64_t buffered_bytes_ = 0;
  bool has_next_request_ = false;  // in input_, and the reader has not seen it
  bool awaits_turn_ = false;       // to be read
  bool is_unreadable_ = false;     // the reader has refused the request

  Framing framing_;
  std::string output_;
  size_t sent_bytes_ = 0;  // of output_
  ResponseBody body_;      // the pieces behind output_
  size_t response_bytes_ = 0;
  size_t sent_response_bytes_ = 0;
  int64_t last_output_ms_ = 0;
  bool expects_part_ = false;
  bool is_sending_part_ = false;  // one that is not the last
};

}  // namespace capstan::http
