#include "server/http/client.h"

#include <absl/strings/escaping.h>

#include "base/text.h"
#include "server/client/access_control.h"
#include "server/client/row_room.h"
#include "server/http/browser_guard.h"
#include "server/http/idempotency.h"
#include "server/process/log.h"
#include "server/table/reply_limit.h"

namespace capstan::http {
namespace {

// While a body is parsed and becomes a command.
constexpr uint64_t kCopiesOfBody = 5;
// The stored values, the connection's reply and the response.
constexpr uint64_t kCopiesOfRead = 3;
constexpr size_t kPartBytes = 1 << 20;
constexpr timeval kMemoryPollTime{0, 2000};

// Basic carries a user and a password, Bearer the default user's password.
Words auth_command(std::string_view authorization) {
  const std::string_view scheme = authorization.substr(0, authorization.find(' '));
  const std::string token(authorization.substr(std::min(scheme.size() + 1, authorization.size())));
  if (same_word(scheme, "bearer")) return {"AUTH", "default", token};
  std::string pair;
  if (!same_word(scheme, "basic") || !absl::Base64Unescape(token, &pair) || !pair.contains(':')) {
    throw Refusal(401, "NOAUTH", "send the password with Basic or Bearer authentication");
  }
  const size_t colon = pair.find(':');
  return {"AUTH", colon == 0 ? "default" : pair.substr(0, colon), pair.substr(colon + 1)};
}

Response refusal_response(const Refusal& refusal) {
  Response response = api_error(refusal.status, refusal.code, refusal.what()).response();
  response.header = refusal.header;
  return response;
}

}  // namespace

Client::Client(ClientHost& host, int descriptor, bool tls, uint64_t& buffered_bytes, std::function<void()> on_end)
    : host_(host),
      on_end_(std::move(on_end)),
      transport_(host, descriptor, tls, buffered_bytes, *this),
      proceed_event_(event_new(host.base(), -1, 0, on_proceed, this), event_free) {
  connection_ = host.clients().add_for(*this, descriptor);
  if (tls) transport_.set_peer_address(connection_->session.peer_address);
  if (connection_->session.has(kClosing)) {
    refusal_ = api_error(decode_reply(connection_->output().view())).response();
    connection_->close_now();
  } else {
    connection_->session.protocol = resp::Protocol::kResp3;
    connection_->session.name = "http";
  }
  if (refusal_ || is_in_reserve()) transport_.restrict_to_one_request();
}

Client::~Client() {
  if (connection_ != nullptr) connection_->close_now();
}

void Client::on_closed() {
  connection_ = nullptr;
  if (transport_.expects_part()) return transport_.close_soon();
  // Browsers and proxies repeat a request whose connection closes without a response.
  if (exchange_.must_respond) return event_active(proceed_event_.get(), 0, 0);
  if (!refusal_ && !sends_last_response_) transport_.close_soon();
}

// Every request authenticates anew, because a proxy may share the connection among users.
void Client::serve(const Request& request) try {
  request_ = request;
  if (refusal_) return respond(*refusal_);
  if (connection_ == nullptr) return;
  connection_->session.last_interaction_ms = host_.turn().monotonic_now_ms();
  check_host_and_origin(request_, host_.settings().http_allowed_hosts);
  route_ = &find_route(request_);
  if (!route_->needs_password && !request_.body.empty()) throw Refusal("this request takes no body");
  Session& session = connection_->session;
  if (session.has(kInReserve) && route_->is_for_data()) {
    ++host_.figures()["rejected_connections"];
    throw Refusal(503, "OVERLOADED", "max number of clients reached");
  }
  host_.access().reset(session);
  if (!route_->needs_password) AccessControl::trust(session);
  const bool has_credentials = route_->needs_password && !request_.header("authorization").empty();
  if (route_->needs_password && !has_credentials)
    host_.access().log_in_by_certificate(session, transport_.tls_connection());
  if (!has_credentials && !session.has(kStranger)) return run(endpoint_exchange());
  Exchange login;
  login.add(auth_command(request_.header("authorization")));
  login.proceed = [this](const Json& replies) {
    return is_error(replies.at(0)) ? Exchange::answering(api_error(replies.at(0)).response()) : endpoint_exchange();
  };
  run(std::move(login));
} catch (const Refusal& refusal) {
  respond(refusal_response(refusal));
}

void Client::on_proceed(evutil_socket_t, short, void* self) { static_cast<Client*>(self)->proceed(); }

void Client::proceed() try {
  if (connection_ != nullptr) return run(exchange_.proceed(std::exchange(replies_, nullptr)));
  if (!exchange_.must_respond) return;
  transport_.restrict_to_one_request();
  constexpr std::string_view kClosed = "the connection was ended, as by CLIENT KILL or client-output-buffer-limit";
  respond(api_error(504, "UNCERTAIN", kClosed, nullptr).response());
} catch (const Refusal& refusal) {
  respond(refusal_response(refusal));
}

Exchange Client::endpoint_exchange() {
  if (!has_room_for_body())
    return {.proceed = [this](const Json&) { return endpoint_exchange(); }, .waits_for_memory = true};
  if (!host_.settings().trace_endpoint.empty() && route_->is_for_data()) begin_trace();
  Exchange exchange = call_endpoint(*route_, request_, connection_->session);
  request_.body = {};
  transport_.free_body();
  if (request_.only_reads()) exchange.max_reply_bytes = host_.settings().request_limit.bytes / kCopiesOfRead;
  return exchange;
}

// A large body takes turns with the large requests of other workers, and the cache gives way to it.
// The response may repeat the body. If that would not fit, the request first waits until the clients that do not read
// count as stalled, so that ClientEviction closes those instead of this one.
bool Client::has_room_for_body() {
  constexpr int64_t kLongestWaitMs = 2500;
  const int64_t waited_ms = host_.turn().monotonic_now_ms() - connection_->session.last_interaction_ms;
  if (waited_ms < kLongestWaitMs && !has_room_for_response(request_.body.size())) return false;
  const uint64_t bytes = kCopiesOfBody * request_.body.size();
  if (bytes < RowRoom::kNotableBytes) return true;
  const RequestLimit& limit = host_.settings().request_limit;
  if (bytes > limit.bytes) throw Refusal(413, "TOO_LARGE", limit.error(bytes).substr(std::string_view("ERR ").size()));
  const HasRoom room = host_.row_room().has_room_for_evaluation({bytes, true, connection_->session.id});
  if (room == HasRoom::kNever)
    throw Refusal(503, "MISCONF", std::string(kNeverRoomError.substr(std::string_view("MISCONF ").size())));
  return room == HasRoom::kNow;
}

void Client::begin_trace() {
  std::optional<TraceContext> parent = TraceContext::parse(request_.header("traceparent"));
  if (!parent && Random(host_.random()).chance(host_.settings().trace_sample_ratio)) parent = TraceContext::new_trace();
  if (!parent || !parent->sampled) return;
  span_ = std::make_unique<Span>(*parent, std::string(request_.method) + " " + std::string(route_->path),
                                 SpanKind::kServer);
}

void Client::run(Exchange exchange) {
  exchange_ = std::move(exchange);
  if (exchange_.header.name != nullptr) header_ = exchange_.header;
  if (!exchange_.claim.shards.empty()) return claim_key();
  reply_count_ = 0;
  decoded_bytes_ = 0;
  if (span_) host_.set_flag(kTraceNext, true);
  if (exchange_.may_block) {
    hangup_watch_.emplace(host_.base(), transport_.descriptor(), [this] {
      if (connection_ != nullptr) connection_->check_limits();
    });
  }
  if (exchange_.waits_for_memory) return void(event_add(proceed_event_.get(), &kMemoryPollTime));
  const resp::OutputBuffer commands = std::move(exchange_.commands);  // the connection copies what it keeps
  exchange_.command_count == 0 ? finish_exchange() : connection_->process(commands.view());
}

void Client::claim_key() {
  ShardCalls& calls = claims_.emplace(host_, connection_->session.id);
  size_t index = 0;
  for (const ShardId shard : exchange_.claim.shards) {
    calls.send(claim_task(calls, connection_->session, exchange_.claim, shard),
               [this, at = index++](Task&, std::string_view reply) { replies_[at] = decode_reply(reply); });
  }
  calls.when_answered([this] { finish_exchange(); });
}

// The results of writes have no limit. So a response with many of them leaves in parts, and the further commands wait
// for the client to read it.
size_t Client::take_replies(std::string_view bytes) {
  size_t taken = 0;
  resp::Reply reply;
  while (taken < bytes.size() && !transport_.is_sending_part() &&
         reply_parser_.next(bytes.substr(taken), reply) == resp::ReplyParser::Outcome::kReply) {
    taken += reply.bytes.size();
    if (reply.is_push()) continue;
    replies_.push_back(decode_within_limit(reply.bytes));
    if (++reply_count_ == exchange_.command_count) {
      finish_exchange();
    } else if (exchange_.respond_in_parts && deferred_bytes_ >= kPartBytes) {
      send_part(false);
    }
  }
  return taken;
}

Json Client::decode_within_limit(std::string_view reply) {
  if (request_.only_reads() && !has_room_for_response(reply.size()))
    return error_reply("OVERLOADED unread responses of other clients fill maxmemory-clients");
  host_.row_room().expect(kCopiesOfRead * reply.size());
  const size_t limit = exchange_.max_reply_bytes;
  if (limit == SIZE_MAX) return decode_reply(reply);
  if (exchange_.writes.contains(reply_count_)) return result_of_write(reply);
  const size_t room = std::max(limit - std::min(limit, decoded_bytes_), kShortReplyBytes);
  const bool fits = reply != kReplyOverLimit && reply.size() <= room;
  if (exchange_.form == ReplyForm::kInternal) {
    if (fits) return decode_reply(reply);
    return error_reply(std::string(kReadTooLarge) + " its reply exceeds " + std::to_string(limit) +
                       " bytes; read the value in parts");
  }
  if (std::optional<Json> result = fits ? decode_result(reply, exchange_.form, room) : std::nullopt) {
    if (const size_t bytes = std::max(reply.size(), serialized_size(*result)); bytes <= room) {
      decoded_bytes_ += bytes;
      return std::move(*result);
    }
  }
  return error_reply("ERR the command was executed, but the replies exceed " + std::to_string(limit) +
                     " bytes; read the data in parts");
}

// Its JSON can be six times as long, so a long result stays in RESP until it is sent.
Json Client::result_of_write(std::string_view reply) {
  if (reply.size() <= kShortReplyBytes) return decode_result(reply, exchange_.form, SIZE_MAX).value();
  deferred_bytes_ += reply.size();
  count_memory();
  return defer_result(reply, exchange_.form);
}

// Otherwise ClientEviction would close a client in the middle of its response.
bool Client::has_room_for_response(size_t bytes) const {
  constexpr size_t kLargeResponseBytes = 256 << 10;
  if (bytes < kLargeResponseBytes || connection_ == nullptr) return true;
  const uint64_t others = host_.shared().client_memory() - connection_->counted_bytes;
  return others == 0 || others + bytes <= host_.settings().client_memory.shared_bytes;
}

void Client::count_memory() {
  if (connection_ != nullptr) host_.clients().eviction().count(*connection_);
}

void Client::on_part_sent() {
  if (connection_ != nullptr) host_.clients().list_output(*connection_);
}

void Client::send_part(bool is_last) {
  Json replies = std::exchange(replies_, nullptr);
  Response response{.body = exchange_.respond_in_parts(replies, is_last), .is_complete = is_last};
  deferred_bytes_ = 0;
  if (!transport_.expects_part()) return respond(std::move(response));
  if (is_last) end_request(response.status);
  transport_.send_part(std::move(response.body), is_last);
}

void Client::finish_exchange() try {
  if (exchange_.proceed) return event_active(proceed_event_.get(), 0, 0);  // take_replies() must not run commands
  if (exchange_.respond_in_parts) return send_part(true);
  Json replies = std::exchange(replies_, nullptr);
  respond(exchange_.respond(replies));
} catch (const Json::exception& failure) {
  log_warning("unexpected reply for " + std::string(route_->path) + ": " + failure.what());
  respond(api_error(500, "INTERNAL", "a command gave an unexpected reply", nullptr).response());
}

void Client::respond(Response response) {
  if (header_.name != nullptr) response.header = std::exchange(header_, {});
  if (response.status == 401) {
    // For Basic, a browser would open its own login dialog over the console's page.
    const bool from_page = request_.header("x-requested-with").data() != nullptr;
    response.challenge = from_page ? R"(Bearer realm="Capstan")" : R"(Basic realm="Capstan", charset="UTF-8")";
  }
  if (response.is_complete) end_request(response.status);
  request_ = {.method = request_.method};  // its other views end here
  transport_.send(std::move(response));
}

void Client::end_request(int status) {
  if (const std::unique_ptr<Span> span = std::move(span_)) {
    span->set("http.response.status_code", std::to_string(status));
    if (status >= 500) span->fail(std::to_string(status));
  }
  hangup_watch_.reset();
  replies_ = nullptr;
  deferred_bytes_ = 0;
  if (connection_ != nullptr) reset_session();
  request_ = {};
  exchange_ = {};
}

// Undoes the endpoints' own SELECT, WATCH and MULTI. PostedCommand refuses the commands that leave other state.
void Client::reset_session() {
  Session& session = connection_->session;
  session.database = 0;
  session.watched.clear();
  session.leave_multi();
  sends_last_response_ = session.has(kClosing);  // after CLIENT KILL of this connection, for example
  if (sends_last_response_) transport_.restrict_to_one_request();
}

}  // namespace capstan::http
