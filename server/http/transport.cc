#include "server/http/transport.h"

#include <event2/bufferevent.h>
#include <event2/bufferevent_ssl.h>
#include <event2/http_struct.h>
#include <event2/keyvalq_struct.h>
#include <sys/socket.h>

#include "base/text.h"
#include "cluster/net/address.h"
#include "server/http/exchange.h"
#include "server/http/stream.h"
#include "server/process/log.h"

namespace capstan::http {
namespace {

constexpr size_t kMaxHeaderBytes = 16 << 10;
constexpr size_t kMaxWriteBytes = 512 << 10;
// Senders take turns long before this, so only slow ones reach it.
constexpr uint64_t kMaxBufferedBytes = 256 << 20;

std::string_view method_name(evhttp_cmd_type type) {
  constexpr std::pair<evhttp_cmd_type, std::string_view> kMethods[] = {{EVHTTP_REQ_GET, "GET"},
                                                                       {EVHTTP_REQ_HEAD, "HEAD"},
                                                                       {EVHTTP_REQ_PUT, "PUT"},
                                                                       {EVHTTP_REQ_POST, "POST"},
                                                                       {EVHTTP_REQ_DELETE, "DELETE"}};
  for (const auto& [known, name] : kMethods) {
    if (type == known) return name;
  }
  return {};
}

// If evhttp and a proxy disagreed about where the body ends, it could be taken for another request.
bool has_clear_length(const Request& request) {
  int lengths = 0;
  for (const auto& [name, value] : request.headers) {
    const bool encoding = same_word(name, "transfer-encoding");
    if (name.find_first_of(" \t") != std::string_view::npos || (encoding && !same_word(value, "chunked"))) return false;
    if (!encoding && !same_word(name, "content-length")) continue;
    if (++lengths > 1 || (request.method == "HEAD" && value != "0")) return false;
  }
  return true;
}

}  // namespace

Transport::Transport(ClientHost& host, evhttp_connection* connection, uint64_t& buffered_bytes,
                     std::function<void()> on_resize, std::function<void()> on_part_sent)
    : host_(host),
      connection_(connection),
      stream_(evhttp_connection_get_bufferevent(connection)),
      deferred_(event_new(host.base(), -1, 0, on_deferred, this), event_free),
      all_buffered_bytes_(buffered_bytes),
      on_resize_(std::move(on_resize)),
      on_part_sent_(std::move(on_part_sent)) {
  evhttp_connection_set_max_headers_size(connection_, kMaxHeaderBytes);
  bufferevent_set_max_single_write(stream_, kMaxWriteBytes);
  evbuffer_add_cb(bufferevent_get_input(stream_), on_input, this);
  evbuffer_add_cb(bufferevent_get_output(stream_), on_output, this);
  restart_timeout();
  if (!uses_tls(stream_)) return;
  bufferevent_disable(stream_, EV_READ | EV_WRITE);
  handshake_.emplace(host.clients().handshakes(), host.base(), descriptor(),
                     [this] { bufferevent_enable(stream_, EV_READ); });
}

Transport::~Transport() {
  const std::string failure = tls_failure(stream_);
  if (handshake_ && in_tls_handshake(stream_) && has_tls_input(stream_)) {
    char* address = nullptr;
    ev_uint16_t port = 0;
    evhttp_connection_get_peer(connection_, &address, &port);
    host_.shared().mistakes().note_failed_handshake(cluster::host_and_port(address, port),
                                                    failure.empty() ? "it did not finish the TLS handshake" : failure);
  } else if (!failure.empty()) {
    log_verbose("closing an HTTPS client: " + failure);
  }
  notify_close(stream_);
  evbuffer_remove_cb(bufferevent_get_input(stream_), on_input, this);
  evbuffer_remove_cb(bufferevent_get_output(stream_), on_output, this);
  shares_.http.remove(id_);
  shares_.replies.set(id_, 0);
  set_buffered(0);
  // After a network error, evhttp leaves an unanswered request to its user.
  if (request_ != nullptr && evhttp_request_get_connection(request_) == nullptr) evhttp_request_free(request_);
}

int Transport::descriptor() const { return bufferevent_getfd(stream_); }

const ssl_st* Transport::tls_connection() const { return bufferevent_openssl_get_ssl(stream_); }

void Transport::restrict_to_one_request() { last_request_ = true; }

Request Transport::receive(evhttp_request* request) {
  request_ = request;
  awaits_turn_ = false;
  shares_.http.remove(id_);
  set_buffered(buffered_bytes_);
  Request received{method_name(evhttp_request_get_command(request)), evhttp_request_get_uri(request)};
  for (evkeyval* header = evhttp_request_get_input_headers(request)->tqh_first; header; header = header->next.tqe_next)
    received.headers.emplace_back(header->key, header->value);
  const bool clear = has_clear_length(received);
  last_request_ |= !clear || received.method.empty();
  if (!clear) throw Refusal("a body needs either one Content-Length or Transfer-Encoding: chunked");
  evbuffer* const body = evhttp_request_get_input_buffer(request);
  received.body = {reinterpret_cast<const char*>(evbuffer_pullup(body, -1)), evbuffer_get_length(body)};
  return received;
}

void Transport::free_body() {
  evbuffer* const body = evhttp_request_get_input_buffer(request_);
  evbuffer_drain(body, evbuffer_get_length(body));
}

void Transport::send(Response response) {
  evkeyvalq* const headers = evhttp_request_get_output_headers(request_);
  evhttp_add_header(headers, "Content-Type", response.content_type);
  if (response.is_complete) {
    evhttp_add_header(headers, "Content-Length", std::to_string(response.body.size()).c_str());
  } else if (request_->minor == 0) {
    // HTTP/1.0 has no chunks, so only the end of the connection can end the body.
    evhttp_remove_header(evhttp_request_get_input_headers(request_), "Connection");
  }
  evhttp_add_header(headers, "Cache-Control", "no-store");
  evhttp_add_header(headers, "X-Content-Type-Options", "nosniff");
  evhttp_add_header(headers, "Cross-Origin-Resource-Policy", "same-origin");
  if (response.status == 401) {
    // For Basic, a browser would open its own login dialog over the console's page.
    const bool from_page =
        evhttp_find_header(evhttp_request_get_input_headers(request_), "X-Requested-With") != nullptr;
    evhttp_add_header(headers, "WWW-Authenticate",
                      from_page ? R"(Bearer realm="Capstan")" : R"(Basic realm="Capstan", charset="UTF-8")");
  }
  if (response.header.name != nullptr) evhttp_add_header(headers, response.header.name, response.header.value.c_str());
  if (last_request_) evhttp_add_header(headers, "Connection", "close");
  if (evhttp_request_get_command(request_) == EVHTTP_REQ_HEAD) response.body = {};
  evhttp_send_reply_start(request_, response.status, nullptr);
  send_part(std::move(response.body), response.is_complete);
  set_buffered(0);
}

void Transport::send_part(ResponseBody part, bool is_last) {
  body_ = std::move(part);
  expects_part_ = is_sending_part_ = !is_last;
  send_piece();
}

// The output is never empty at the end, so evhttp finishes the request in a later callback.
void Transport::send_piece() {
  const std::string piece = body_.take_piece();
  evbuffer* const buffer = evhttp_request_get_output_buffer(request_);
  evbuffer_add(buffer, piece.data(), piece.size());
  evhttp_send_reply_chunk_with_cb(request_, buffer, on_piece_sent, this);
  if (!body_.has_piece() && !expects_part_) {
    evhttp_send_reply_end(request_);
    request_ = nullptr;
    body_ = {};
  }
  // evhttp would read on without a bound, and would drop the response of a client that has shut down its sending side.
  bufferevent_disable(stream_, EV_READ);
  restart_timeout();
}

void Transport::on_piece_sent(evhttp_connection*, void* self) {
  auto& transport = *static_cast<Transport*>(self);
  if (transport.body_.has_piece()) return transport.send_piece();
  transport.is_sending_part_ = false;
  transport.on_part_sent_();
}

void Transport::count_response() {
  const size_t bytes = evbuffer_get_length(bufferevent_get_output(stream_)) + body_.memory_bytes();
  if (std::exchange(response_bytes_, bytes) == bytes) return;
  shares_.replies.set(id_, bytes);
  on_resize_();
}

bool Transport::is_stalled() const {
  constexpr int64_t kStalledAfterMs = 2000;
  return response_bytes_ != 0 && host_.turn().monotonic_now_ms() - last_output_ms_ >= kStalledAfterMs;
}

// Small requests are served even while large ones exhaust the shared bound.
void Transport::on_input(evbuffer* input, const evbuffer_cb_info* change, void* self) {
  if (change->n_added == 0) return;
  auto& transport = *static_cast<Transport*>(self);
  transport.host_.figures()["total_net_input_bytes"] += change->n_added;
  transport.handshake_.reset();
  if (transport.discards_input_) return;
  if (transport.buffered_bytes_ == 0) transport.restart_timeout();
  evhttp_connection_set_max_body_size(transport.connection_, static_cast<ev_ssize_t>(transport.max_body_bytes()));
  const uint64_t most = transport.max_body_bytes() + kMaxHeaderBytes;
  transport.set_buffered(std::min(transport.buffered_bytes_ + change->n_added, most));
  const bool crowded = transport.all_buffered_bytes_ > std::max(kMaxBufferedBytes, 2 * most);
  if (evbuffer_get_length(input) > most + kMaxHeaderBytes || (crowded && transport.buffered_bytes_ > kMaxHeaderBytes)) {
    ++transport.host_.figures()["client_query_buffer_limit_disconnections"];
    transport.close_soon();
  }
  transport.shares_.http.buffers().note_transfer(transport.id_, change->n_added);
  if (transport.request_ == nullptr && transport.shares_.http.is_contended()) transport.ask_for_turn();
}

// The wait does not count towards http-timeout.
void Transport::ask_for_turn() {
  const int64_t now_ms = host_.turn().monotonic_now_ms();
  auto read = [this, now_ms] {
    awaits_turn_ = false;
    waiting_since_ms_ += host_.turn().monotonic_now_ms() - now_ms;
    bufferevent_enable(stream_, EV_READ);
  };
  if (awaits_turn_ || shares_.http.admit(id_, buffered_bytes_, now_ms, read)) return;
  awaits_turn_ = true;
  bufferevent_disable(stream_, EV_READ);
}

// Output without a request comes from evhttp itself. It is sent in the next loop iteration, after on_deferred().
void Transport::on_output(evbuffer* output, const evbuffer_cb_info* change, void* self) {
  auto& transport = *static_cast<Transport*>(self);
  transport.host_.figures()["total_net_output_bytes"] += change->n_deleted;
  transport.last_output_ms_ = transport.host_.turn().monotonic_now_ms();
  // A piece is one block, which is freed when all of it has been sent.
  if (evbuffer_get_length(output) == 0 || change->n_added >= ClientEviction::kSmallBytes) transport.count_response();
  transport.shares_.replies.note_transfer(transport.id_, change->n_deleted);
  if (change->n_added > 0 && transport.request_ == nullptr) event_active(transport.deferred_.get(), 0, 0);
}

void Transport::on_deferred(evutil_socket_t, short, void* self) {
  auto& transport = *static_cast<Transport*>(self);
  transport.closing_ ? evhttp_connection_free(transport.connection_) : transport.replace_error_page();
}

void Transport::replace_error_page() {
  evbuffer* const output = bufferevent_get_output(stream_);
  const std::string_view page(reinterpret_cast<const char*>(evbuffer_pullup(output, -1)), evbuffer_get_length(output));
  if (!page.starts_with("HTTP/") || !page.ends_with("</HTML>\n")) return;
  const bool too_large = page.contains("<TITLE>413");
  ApiResult error = too_large ? api_error(413, "TOO_LARGE",
                                          "the body has a malformed chunk or exceeds " +
                                              std::to_string(max_body_bytes()) + " bytes (http-max-body-size)")
                              : api_error(400, "BAD_REQUEST",
                                          "the request is malformed, or its URL and headers exceed " +
                                              std::to_string(kMaxHeaderBytes) + " bytes");
  const std::string body = std::move(error).response().body.take_piece();
  evbuffer_unfreeze(output, 1);
  evbuffer_drain(output, page.size());
  if (!uses_tls(stream_)) evbuffer_freeze(output, 1);  // only a plain stream unfreezes it to write
  evbuffer_add_printf(
      output, "HTTP/1.1 %s\r\nContent-Type: application/json\r\nContent-Length: %zu\r\nConnection: close\r\n\r\n%s",
      too_large ? "413 Content Too Large" : "400 Bad Request", body.size(), body.c_str());
  bufferevent_disable(stream_, EV_READ);
  bufferevent_setcb(stream_, on_unwanted_input, on_error_sent, on_end_after_error, this);
}

// Closing with unread input resets the connection, and a client that is still sending would never see the error. So the
// input is discarded until the client closes or the request times out. evhttp's own lingering close answers only after
// the body, which a client that expects 100 Continue never sends.
void Transport::on_error_sent(bufferevent* stream, void* self) {
  if (std::exchange(static_cast<Transport*>(self)->discards_input_, true)) return;
  notify_close(stream);
  shutdown(bufferevent_getfd(stream), SHUT_WR);
  bufferevent_enable(stream, EV_READ);
}

void Transport::on_unwanted_input(bufferevent* stream, void*) {
  evbuffer* const input = bufferevent_get_input(stream);
  evbuffer_drain(input, evbuffer_get_length(input));
}

void Transport::on_end_after_error(bufferevent*, short, void* self) { static_cast<Transport*>(self)->close_soon(); }

void Transport::close_soon() {
  closing_ = true;
  event_active(deferred_.get(), 0, 0);
}

void Transport::check_timeout() {
  const Settings& settings = host_.settings();
  const int64_t timeout_ms =
      in_tls_handshake(stream_) ? settings.tls_handshake_timeout_ms : settings.http_timeout_s * 1000;
  const bool waits_for_client = (request_ == nullptr && !awaits_turn_) || body_.has_piece() || is_sending_part_;
  if (waits_for_client && host_.turn().monotonic_now_ms() - waiting_since_ms_ > timeout_ms) close_soon();
}

void Transport::set_buffered(uint64_t bytes) {
  all_buffered_bytes_ += bytes - std::exchange(buffered_bytes_, bytes);
  const uint64_t counted = bytes > kMaxHeaderBytes ? bytes : 0;
  ClientBuffers& bodies = shares_.http.buffers();
  request_ == nullptr ? bodies.set(id_, counted) : bodies.set(id_, 0, counted);
}

void Transport::restart_timeout() { waiting_since_ms_ = host_.turn().monotonic_now_ms(); }

uint64_t Transport::max_body_bytes() const {
  if (last_request_) return kMaxHeaderBytes;
  return std::min(host_.settings().http_max_body_bytes, host_.settings().proto_max_bulk_bytes);
}

}  // namespace capstan::http
