#include "server/http/trace_exporter.h"

#include <event2/buffer.h>
#include <event2/event.h>
#include <event2/http.h>
#include <netdb.h>

#include <algorithm>
#include <chrono>

#include "server/http/span_encoding.h"
#include "server/process/log.h"

namespace capstan {
namespace {

constexpr std::chrono::milliseconds kExportInterval(250);
constexpr timeval kExportTimeout{3, 0};
constexpr size_t kSpansPerPost = 1024;
constexpr ev_ssize_t kMaxCollectorResponseBytes = 64 << 10;

std::string url_part(const char* part) { return part == nullptr ? "" : part; }

std::vector<std::string> numeric_addresses(const std::string& host) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (getaddrinfo(host.c_str(), nullptr, &hints, &found) != 0) return {};
  std::vector<std::string> addresses;
  for (const addrinfo* each = found; each != nullptr; each = each->ai_next) {
    char text[NI_MAXHOST];
    if (getnameinfo(each->ai_addr, each->ai_addrlen, text, sizeof(text), nullptr, 0, NI_NUMERICHOST) == 0)
      addresses.emplace_back(text);
  }
  freeaddrinfo(found);
  return addresses;
}

void on_collector_response(evhttp_request* request, void* status) {
  *static_cast<std::optional<int>*>(status) = request == nullptr ? 0 : evhttp_request_get_response_code(request);
}

void on_collector_timeout(evutil_socket_t, short, void* status) { on_collector_response(nullptr, status); }

}  // namespace

Result<std::unique_ptr<TraceExporter>> TraceExporter::start(const Settings& settings) {
  if (settings.trace_endpoint.empty()) return std::unique_ptr<TraceExporter>();
  const EventOwner<evhttp_uri> url(evhttp_uri_parse(settings.trace_endpoint.c_str()), evhttp_uri_free);
  if (!url || url_part(evhttp_uri_get_scheme(url.get())) != "http" ||
      url_part(evhttp_uri_get_host(url.get())).empty() || evhttp_uri_get_userinfo(url.get()) != nullptr) {
    return Error{ErrorCode::kInvalid, "trace-endpoint must have the form http://host[:port][/path]"};
  }
  std::unique_ptr<TraceExporter> exporter(new TraceExporter());
  const int port = evhttp_uri_get_port(url.get());
  exporter->host_ = evhttp_uri_get_host(url.get());
  exporter->port_ = static_cast<uint16_t>(port < 0 ? 80 : port);
  exporter->target_ = url_part(evhttp_uri_get_path(url.get()));
  if (exporter->target_.size() <= 1) exporter->target_ = settings.trace_as_zipkin ? "/api/v2/spans" : "/v1/traces";
  if (const char* const query = evhttp_uri_get_query(url.get())) exporter->target_.append("?").append(query);
  exporter->node_ = settings.cluster ? settings.cluster->me : "local";
  exporter->as_zipkin_ = settings.trace_as_zipkin;
  exporter->thread_ = std::thread(&TraceExporter::run, exporter.get());
  SpanQueue::instance().open();
  return exporter;
}

TraceExporter::~TraceExporter() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_one();
  thread_.join();
}

void TraceExporter::run() {
  for (bool last = false; !last;) {
    std::unique_lock lock(mutex_);
    last = wake_.wait_for(lock, kExportInterval, [this] { return stopping_; });
    lock.unlock();
    if (!last || !failing_) export_queued();
  }
}

void TraceExporter::export_queued() {
  SpanQueue& queue = SpanQueue::instance();
  const std::vector<SpanData> spans = queue.take_all();
  std::span<const SpanData> rest = spans;
  while (!rest.empty()) {
    // A single span finds out whether a failing collector is back, which saves encoding the others.
    const std::span<const SpanData> batch = rest.first(failing_ ? 1 : std::min(rest.size(), kSpansPerPost));
    const int status = post(as_zipkin_ ? encode_zipkin(batch, node_) : encode_otlp(batch, node_));
    const bool was_failing = std::exchange(failing_, status / 100 != 2);
    if (failing_ && !was_failing) {
      const std::string reason = status == 0 ? "does not answer" : "answers with status " + std::to_string(status);
      log_warning("dropping spans: the trace collector " + reason);
    }
    if (failing_) break;
    queue.exported += batch.size();
    rest = rest.subspan(batch.size());
  }
  queue.dropped += rest.size();
}

int TraceExporter::post(const std::string& body) {
  std::vector<std::string> addresses =
      numeric_addresses(host_.starts_with('[') ? host_.substr(1, host_.size() - 2) : host_);
  std::rotate(addresses.begin(), std::ranges::find(addresses, answering_address_), addresses.end());
  for (const std::string& address : addresses) {
    const int status = post_to(address, body);
    if (status == 0) continue;
    answering_address_ = address;
    return status;
  }
  return 0;
}

int TraceExporter::post_to(const std::string& address, const std::string& body) const {
  std::optional<int> status;
  const EventOwner<evhttp_connection> connection(
      evhttp_connection_base_new(base_.get(), nullptr, address.c_str(), port_), evhttp_connection_free);
  const EventOwner<event> timer(evtimer_new(base_.get(), on_collector_timeout, &status), event_free);
  evhttp_request* const request = evhttp_request_new(on_collector_response, &status);
  CHECK(connection && timer && request != nullptr && event_add(timer.get(), &kExportTimeout) == 0);
  evhttp_connection_set_max_headers_size(connection.get(), kMaxCollectorResponseBytes);
  evhttp_connection_set_max_body_size(connection.get(), kMaxCollectorResponseBytes);
  evkeyvalq* const headers = evhttp_request_get_output_headers(request);
  evhttp_add_header(headers, "Host", (host_ + ":" + std::to_string(port_)).c_str());
  evhttp_add_header(headers, "Content-Type", "application/json");
  evhttp_add_header(headers, "Connection", "close");
  evbuffer_add(evhttp_request_get_output_buffer(request), body.data(), body.size());
  if (evhttp_make_request(connection.get(), request, EVHTTP_REQ_POST, target_.c_str()) != 0) return 0;
  while (!status) event_base_loop(base_.get(), EVLOOP_ONCE);
  return *status;
}

}  // namespace capstan
