#include "server/http/transport.h"

#include <absl/strings/str_cat.h>
#include <sys/socket.h>

#include "server/config/tls_contexts.h"
#include "server/http/exchange.h"
#include "server/process/log.h"

namespace capstan::http {
namespace {

// A client may always hold this much input.
constexpr size_t kSmallRequestBytes = RequestReader::kMaxHeadBytes;
// Senders take turns long before this, so only slow ones reach it.
constexpr uint64_t kMaxBufferedBytes = 256 << 20;
// Between two responses.
constexpr size_t kKeptOutputBytes = 2 << 10;

}  // namespace

Transport::Transport(ClientHost& host, int descriptor, bool tls, uint64_t& buffered_bytes, Owner& owner)
    : host_(host),
      owner_(owner),
      channel_(descriptor, tls ? host.settings().tls_contexts->clients.get() : nullptr,
               cluster::Channel::Side::kAccepting),
      readable_(event_new(host.base(), descriptor, EV_READ | EV_PERSIST, on_readable, this), event_free),
      writable_(event_new(host.base(), descriptor, EV_WRITE | EV_PERSIST, on_writable, this), event_free),
      closing_(event_new(host.base(), -1, 0, on_closing, this), event_free),
      all_buffered_bytes_(buffered_bytes) {
  CHECK(readable_ && writable_ && closing_);
  restart_timeout();
  want_reads(!tls);
  if (tls) handshake_.emplace(host.clients().handshakes(), host.base(), descriptor, [this] { want_reads(true); });
}

Transport::~Transport() {
  // A load balancer's health check connects without sending anything.
  if (handshake_ && channel_.heard()) {
    host_.shared().mistakes().note_failed_handshake(
        peer_address_, tls_failure_.empty() ? channel_.unfinished().message : tls_failure_);
  } else if (!tls_failure_.empty()) {
    log_verbose("closing an HTTPS client: " + tls_failure_);
  }
  channel_.notify_close();
  shares_.http.remove(id_);
  shares_.replies.set(id_, 0);
  set_buffered(0);
}

// ---- the socket

void Transport::want_reads(bool wanted) {
  if (std::exchange(wants_reads_, wanted) != wanted)
    CHECK((wanted ? event_add(readable_.get(), nullptr) : event_del(readable_.get())) == 0);
  // Neither of these makes the socket readable.
  if (wanted && (has_next_request_ || channel_.holds_more())) event_active(readable_.get(), EV_READ, 0);
}

void Transport::want_writes(bool wanted) {
  if (std::exchange(wants_writes_, wanted) != wanted)
    CHECK((wanted ? event_add(writable_.get(), nullptr) : event_del(writable_.get())) == 0);
}

void Transport::note_socket_error() {
  if (cluster::would_block(errno)) return;
  if (errno == EPROTO) tls_failure_ = channel_.failure("cannot use the socket").message;
  close_soon();
}

void Transport::close_soon() {
  state_ = State::kClosing;
  event_active(closing_.get(), 0, 0);
}

void Transport::on_closing(evutil_socket_t, short, void* self) { static_cast<Transport*>(self)->owner_.on_end(); }

void Transport::check_timeout() {
  const Settings& settings = host_.settings();
  const int64_t timeout_ms = handshake_ ? settings.tls_handshake_timeout_ms : settings.http_timeout_s * 1000;
  const bool waits_for_server = state_ == State::kServing || awaits_turn_ || (expects_part_ && !is_sending_part_);
  if (!waits_for_server && host_.turn().monotonic_now_ms() - waiting_since_ms_ > timeout_ms) close_soon();
}

void Transport::restart_timeout() { waiting_since_ms_ = host_.turn().monotonic_now_ms(); }

// ---- requests

void Transport::on_readable(evutil_socket_t, short, void* self) { static_cast<Transport*>(self)->receive(); }

// Most clients send nothing while they wait for a response. So the event stays on until one does, which saves two
// system calls for each request.
void Transport::receive() {
  if (state_ != State::kReading && state_ != State::kDiscarding) return want_reads(false);
  if (std::exchange(has_next_request_, false)) return parse({});
  const std::string_view received = receive_bytes();
  if (state_ == State::kReading && !received.empty()) return parse(received);
  if (state_ != State::kClosing) want_reads(true);
}

// Little is read beyond the end of a request, because the next ones only wait. The view is valid until a command runs.
std::string_view Transport::receive_bytes() {
  const std::span<char> room = host_.clients().receive_room();
  const uint64_t wanted = shares_.http.is_contended() ? 0 : reader_.missing_body_bytes();
  const ssize_t bytes = channel_.receive(room.first(std::clamp<uint64_t>(wanted, kSmallRequestBytes, room.size())));
  if (bytes < 0) note_socket_error();
  if (bytes == 0) close_soon();
  if (handshake_ && !channel_.handshaking()) handshake_.reset();
  if (channel_.unsent() > 0) want_writes(true);  // of the handshake
  if (bytes <= 0) return {};
  host_.figures()["total_net_input_bytes"] += static_cast<uint64_t>(bytes);
  if (buffered_bytes_ > kSmallRequestBytes) shares_.http.buffers().note_transfer(id_, static_cast<size_t>(bytes));
  return {room.data(), static_cast<size_t>(bytes)};
}

void Transport::parse(std::string_view received) {
  if (buffered_bytes_ == 0) restart_timeout();
  try {
    if (input_.empty()) {
      input_.append(received.substr(reader_.read(received, max_body_bytes())));
    } else {
      input_.append(received);
      input_.consume(reader_.read(input_.view(), max_body_bytes()));
      if (input_.empty()) input_ = {};
    }
  } catch (const Refusal& refusal) {
    is_unreadable_ = last_request_ = true;
    input_ = {};
    shares_.http.remove(id_);
    return send(api_error(refusal.status, refusal.code, refusal.what()).response());
  }
  if (!reader_.is_complete()) return await_rest_of_request();
  state_ = State::kServing;
  shares_.http.remove(id_);
  set_buffered(reader_.size());
  last_request_ |= reader_.method().empty();
  owner_.serve(reader_.request());
}

// Small requests are served even while large ones exhaust the shared bound.
void Transport::await_rest_of_request() {
  set_buffered(reader_.size() + input_.size());
  const bool crowded = all_buffered_bytes_ > std::max(kMaxBufferedBytes, 2 * (max_body_bytes() + kSmallRequestBytes));
  if (input_.size() > kSmallRequestBytes || (crowded && buffered_bytes_ > kSmallRequestBytes)) {
    ++host_.figures()["client_query_buffer_limit_disconnections"];
    return close_soon();
  }
  if (shares_.http.is_contended()) ask_for_turn();
  want_reads(!awaits_turn_);
  if (!reader_.take_wish_to_continue()) return;
  output_ += "HTTP/1.1 100 Continue\r\n\r\n";
  write();
}

// The wait does not count towards http-timeout.
void Transport::ask_for_turn() {
  const int64_t now_ms = host_.turn().monotonic_now_ms();
  awaits_turn_ = !shares_.http.admit(id_, buffered_bytes_, now_ms, [this, now_ms] {
    awaits_turn_ = false;
    waiting_since_ms_ += host_.turn().monotonic_now_ms() - now_ms;
    want_reads(true);
  });
}

void Transport::set_buffered(uint64_t bytes) {
  const uint64_t before = std::exchange(buffered_bytes_, bytes);
  all_buffered_bytes_ += bytes - before;
  if (std::max(before, bytes) <= kSmallRequestBytes) return;
  const uint64_t counted = bytes > kSmallRequestBytes ? bytes : 0;
  ClientBuffers& bodies = shares_.http.buffers();
  state_ == State::kReading ? bodies.set(id_, counted) : bodies.set(id_, 0, counted);
}

uint64_t Transport::max_body_bytes() const {
  if (last_request_) return kSmallRequestBytes;
  return std::min(host_.settings().http_max_body_bytes, host_.settings().proto_max_bulk_bytes);
}

// ---- responses

void Transport::send(Response response) {
  if (state_ == State::kClosing) return;
  state_ = State::kResponding;
  // HTTP/1.0 has no chunks, so only the end of the connection can end an incomplete body.
  const bool is_old = reader_.is_http_1_0();
  framing_ = {.is_http_1_0 = is_old,
              .is_chunked = !response.is_complete && !is_old,
              .closes = last_request_ || !reader_.keeps_alive() || (!response.is_complete && is_old)};
  append_head(output_, response, framing_);
  if (reader_.method() == "HEAD") response.body = {};
  reader_.reset();
  set_buffered(0);
  send_part(std::move(response.body), response.is_complete);
}

void Transport::send_part(ResponseBody part, bool is_last) {
  if (state_ == State::kClosing) return;
  body_ = std::move(part);
  expects_part_ = is_sending_part_ = !is_last;
  add_piece();
  write();
}

void Transport::add_piece() {
  const size_t begin = output_.size();
  body_.append_piece(output_);
  if (framing_.is_chunked) {
    output_.insert(begin, absl::StrCat(absl::Hex(output_.size() - begin), "\r\n"));
    output_ += body_.has_piece() || expects_part_ ? "\r\n" : "\r\n0\r\n\r\n";
  }
  restart_timeout();
  last_output_ms_ = waiting_since_ms_;
}

// A connection sends at most one piece in each loop iteration.
void Transport::on_writable(evutil_socket_t, short, void* self) {
  auto& transport = *static_cast<Transport*>(self);
  if (transport.state_ == State::kClosing) return;
  if (transport.has_output()) return transport.write();
  if (transport.body_.has_piece()) {
    transport.add_piece();
    return transport.write();
  }
  transport.want_writes(false);
  if (std::exchange(transport.is_sending_part_, false)) transport.owner_.on_part_sent();
}

void Transport::write() {
  const ssize_t bytes = channel_.send(std::string_view(output_).substr(sent_bytes_));
  if (bytes < 0) note_socket_error();
  if (state_ == State::kClosing) return;
  if (bytes > 0) {
    sent_bytes_ += static_cast<size_t>(bytes);
    sent_response_bytes_ += static_cast<size_t>(bytes);
    host_.figures()["total_net_output_bytes"] += static_cast<uint64_t>(bytes);
    last_output_ms_ = host_.turn().monotonic_now_ms();
    if (response_bytes_ != 0) shares_.replies.note_transfer(id_, static_cast<size_t>(bytes));
  }
  if (sent_bytes_ == output_.size()) {
    sent_bytes_ = 0;
    output_.clear();
    if (!body_.has_piece() && output_.capacity() > kKeptOutputBytes) output_.shrink_to_fit();
  }
  const bool has_more = has_output() || body_.has_piece() || is_sending_part_;
  want_writes(has_more);
  if (!has_more && state_ == State::kResponding && !expects_part_) finish_response();
  count_response();
}

// Closing with unread input resets the connection, and the client may then lose the response. So if more input has
// come, or may come before a long response has arrived, it is discarded until the client closes or the time is up.
void Transport::finish_response() {
  body_ = {};
  const bool is_last = framing_.closes || last_request_;
  const bool is_long = std::exchange(sent_response_bytes_, 0) > kSmallRequestBytes;
  if (is_last && !is_unreadable_ && !is_long && input_.empty() && wants_reads_) return close_soon();
  if (is_last) {
    channel_.notify_close();
    shutdown(descriptor(), SHUT_WR);
    input_ = {};
  }
  state_ = is_last ? State::kDiscarding : State::kReading;
  has_next_request_ = !input_.empty();
  want_reads(true);
}

// A piece is one block, which is freed when all of it has been sent.
void Transport::count_response() {
  const size_t all_bytes = output_.size() + body_.memory_bytes();
  const size_t bytes = all_bytes >= ClientEviction::kSmallBytes ? all_bytes : 0;
  if (std::exchange(response_bytes_, bytes) == bytes) return;
  shares_.replies.set(id_, bytes);
  owner_.on_resize();
}

bool Transport::is_stalled() const {
  constexpr int64_t kStalledAfterMs = 2000;
  return response_bytes_ != 0 && host_.turn().monotonic_now_ms() - last_output_ms_ >= kStalledAfterMs;
}

}  // namespace capstan::http
