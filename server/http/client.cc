#include "server/http/client.h"

#include <absl/strings/escaping.h>

#include "server/http/browser_guard.h"
#include "server/process/log.h"
#include "server/process/text.h"

namespace capstan::http {
namespace {

// Basic carries a user and a password, Bearer the default user's password.
Words auth_command(std::string_view authorization) {
  const std::string_view scheme = authorization.substr(0, authorization.find(' '));
  const std::string token(authorization.substr(std::min(scheme.size() + 1, authorization.size())));
  if (same_word(scheme, "bearer")) return {"AUTH", "default", token};
  std::string pair;
  if (!same_word(scheme, "basic") || !absl::Base64Unescape(token, &pair) || pair.find(':') == std::string::npos) {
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

Client::Client(ClientHost& host, evhttp_connection* connection, uint64_t& buffered_bytes)
    : host_(host),
      transport_(host, connection, buffered_bytes),
      authenticated_(event_new(host.base(), -1, 0, on_authenticated, this), event_free) {
  connection_ = host.clients().add_for(*this, transport_.descriptor());
  if (connection_ == nullptr) {
    refusal_ = api_error(503, "OVERLOADED", "max number of clients reached").response();
  } else if (connection_->session.has(kClosing)) {
    refusal_ = api_error(decode_reply(connection_->output().view())).response();
    connection_->close_now();
  } else {
    connection_->session.protocol = resp::Protocol::kResp3;
    connection_->session.name = "http";
  }
  if (refusal_) transport_.restrict_to_one_request();
}

Client::~Client() {
  if (connection_ != nullptr) connection_->close_now();
}

void Client::on_closed() {
  connection_ = nullptr;
  if (!refusal_) transport_.close_soon();
}

// Every request authenticates anew, because a proxy may share the connection among users.
void Client::serve(evhttp_request* request) try {
  request_ = transport_.receive(request);
  if (refusal_) return respond(*refusal_);
  if (connection_ == nullptr) return;
  connection_->session.last_interaction_ms = host_.turn().monotonic_now_ms();
  check_host_and_origin(request_, host_.settings().http_allowed_hosts);
  route_ = &find_route(request_);
  if (!route_->needs_password && !request_.body.empty()) throw Refusal("this request takes no body");
  Session& session = connection_->session;
  host_.access().reset(session);
  if (!route_->needs_password) AccessControl::trust(session);
  const bool has_credentials = route_->needs_password && !request_.header("authorization").empty();
  if (!has_credentials && !session.has(kStranger)) return run_endpoint();
  Exchange login;
  login.add(auth_command(request_.header("authorization")));
  run(std::move(login));
} catch (const Refusal& refusal) {
  respond(refusal_response(refusal));
}

void Client::on_authenticated(evutil_socket_t, short, void* self) { static_cast<Client*>(self)->run_endpoint(); }

void Client::run_endpoint() try {
  if (connection_ == nullptr) return;
  if (!host_.settings().trace_endpoint.empty() && route_->traced()) begin_trace();
  run(call_endpoint(*route_, request_, connection_->session));
} catch (const Refusal& refusal) {
  respond(refusal_response(refusal));
}

void Client::begin_trace() {
  std::optional<TraceContext> parent = TraceContext::parse(request_.header("traceparent"));
  if (!parent && Random(host_.random()).chance(host_.settings().trace_sample_ratio)) parent = TraceContext::new_trace();
  if (!parent || !parent->sampled) return;
  span_ = std::make_unique<Span>(*parent, std::string(request_.method) + " " + std::string(route_->path),
                                 SpanKind::kServer);
  host_.set_flag(kTraceNext, true);
}

void Client::run(Exchange exchange) {
  exchange_ = std::move(exchange);
  exchange_.command_count == 0 ? finish_exchange() : connection_->process(exchange_.commands.view());
}

void Client::on_replies(std::string_view bytes) {
  reply_bytes_.append(bytes);
  resp::Reply reply;
  while (!reply_bytes_.empty() &&
         reply_parser_.next(reply_bytes_.view(), reply) == resp::ReplyParser::Outcome::kReply) {
    replies_.push_back(decode_reply(reply.bytes));
    reply_bytes_.consume(reply.bytes.size());
    if (replies_.size() == exchange_.command_count) finish_exchange();
  }
}

void Client::finish_exchange() try {
  Json replies = std::exchange(replies_, nullptr);
  if (exchange_.respond) return respond(exchange_.respond(replies));
  if (is_error(replies.at(0))) return respond(api_error(replies.at(0)).response());
  event_active(authenticated_.get(), 0, 0);
} catch (const Json::exception& failure) {
  log_warning("unexpected reply for " + std::string(route_->path) + ": " + failure.what());
  respond(api_error(500, "INTERNAL", "a command gave an unexpected reply", nullptr).response());
}

void Client::respond(const Response& response) {
  if (const std::unique_ptr<Span> span = std::move(span_)) {
    span->set("http.response.status_code", std::to_string(response.status));
    if (response.status >= 500) span->fail(std::to_string(response.status));
  }
  transport_.send(response);
  request_ = {};
  exchange_ = {};
}

}  // namespace capstan::http
