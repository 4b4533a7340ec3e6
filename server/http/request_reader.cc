#include "server/http/request_reader.h"

// Beast 1.74 has an assertion that valid input fails, if the last chunk arrives byte by byte.
#define BOOST_DISABLE_ASSERTS

#include <algorithm>
#include <boost/beast/http/basic_parser.hpp>

#include "base/text.h"

namespace capstan::http {
namespace {

namespace beast = boost::beast;

std::string_view known_method(std::string_view name) {
  static constexpr std::string_view kMethods[] = {"GET", "POST", "PUT", "DELETE", "HEAD"};
  const auto* const found = std::ranges::find(kMethods, name);
  return found != std::end(kMethods) ? *found : std::string_view();
}

// If this server and a proxy disagreed about where the body ends, it could be taken for another request.
bool has_clear_length(const Request& request) {
  int lengths = 0;
  for (const auto& [name, value] : request.headers) {
    const bool encoding = same_word(name, "transfer-encoding");
    if (!encoding && !same_word(name, "content-length")) continue;
    if (encoding ? !same_word(value, "chunked") : value.contains(',')) return false;
    if (++lengths > 1 || (request.method == "HEAD" && value != "0")) return false;
  }
  return true;
}

// The parser would wait for a CR LF that never comes.
bool has_bare_line_feed(std::string_view lines) {
  for (size_t at = lines.find('\n'); at != std::string_view::npos; at = lines.find('\n', at + 1)) {
    if (at == 0 || lines[at - 1] != '\r') return true;
  }
  return false;
}

Refusal malformed(std::string_view part) {
  return Refusal(std::string(part) + " is malformed; end each line with CR LF, and write a space in a URL as %20");
}

Refusal head_too_long() {
  return Refusal("the URL and headers exceed " + std::to_string(RequestReader::kMaxHeadBytes) + " bytes");
}

Refusal body_too_long(uint64_t max_bytes) {
  return {413, "TOO_LARGE", "the body exceeds " + std::to_string(max_bytes) + " bytes (http-max-body-size)"};
}

}  // namespace

// Passes the parts of one request to the reader.
class RequestReader::Parser final : public beast::http::basic_parser<true> {
 public:
  explicit Parser(RequestReader& reader) : reader_(reader) {
    header_limit(kMaxHeadBytes);  // applies to each call of put(), so the reader counts as well
    body_limit(UINT64_MAX);
  }

 private:
  using Text = beast::string_view;
  using Failure = beast::error_code;

  void add_line(Text text) { reader_.lines_.append(text.data(), text.size()).push_back('\n'); }

  void on_request_impl(beast::http::verb, Text method, Text target, int version, Failure&) override {
    reader_.method_ = known_method({method.data(), method.size()});
    reader_.is_http_1_0_ = version == 10;
    add_line(target);
  }
  void on_field_impl(beast::http::field, Text name, Text value, Failure&) override {
    if (is_header_done()) return;  // a trailer, which a proxy may not have checked
    add_line(name);
    add_line(value);
  }
  size_t on_body_impl(Text bytes, Failure&) override {
    reader_.body_.reserve(reader_.body_.size() + bytes.size() + Request::kBodyPadding);
    reader_.body_.append(bytes.data(), bytes.size());
    return bytes.size();
  }
  void on_chunk_header_impl(uint64_t size, Text, Failure& failure) override {
    if (size > reader_.max_body_bytes_ - reader_.body_.size()) failure = beast::http::error::body_limit;
  }
  size_t on_chunk_body_impl(uint64_t, Text bytes, Failure& failure) override { return on_body_impl(bytes, failure); }
  void on_response_impl(int, Text, int, Failure&) override {}
  void on_header_impl(Failure&) override {}
  void on_body_init_impl(const boost::optional<uint64_t>&, Failure&) override {}
  void on_finish_impl(Failure&) override {}

  RequestReader& reader_;
};

RequestReader::RequestReader() = default;

RequestReader::~RequestReader() = default;

bool RequestReader::is_complete() const { return parser_ && parser_->is_done(); }

bool RequestReader::keeps_alive() const { return parser_->keep_alive(); }

uint64_t RequestReader::missing_body_bytes() const {
  return parser_ && parser_->is_header_done() ? parser_->content_length_remaining().value_or(0) : 0;
}

size_t RequestReader::read(std::string_view input, uint64_t max_body_bytes) {
  using beast::http::error;
  size_t taken = 0;
  if (!parser_) {
    taken = input.find_first_not_of("\r\n");  // some clients send an empty line behind a body
    if (taken == std::string_view::npos) return input.size();
    parser_ = std::make_unique<Parser>(*this);
    max_body_bytes_ = max_body_bytes;
  }
  while (taken < input.size() && !parser_->is_done()) {
    const bool is_in_head = !parser_->is_header_done();
    beast::error_code failure;
    const size_t bytes = parser_->put(boost::asio::const_buffer(input.data() + taken, input.size() - taken), failure);
    taken += bytes;
    const bool needs_more = failure && failure == error::need_more;
    const std::string_view waiting = needs_more ? input.substr(taken) : std::string_view();
    if (is_in_head) {
      head_bytes_ += bytes;
      if (failure == error::header_limit || head_bytes_ + waiting.size() + (needs_more ? 1 : 0) > kMaxHeadBytes)
        throw head_too_long();
    } else {
      awaits_continue_ = false;
    }
    if (failure == error::body_limit) throw body_too_long(max_body_bytes_);
    if (needs_more ? has_bare_line_feed(waiting) : static_cast<bool>(failure))
      throw malformed(is_in_head ? "the request line or a header" : "a chunk of the body");
    if (is_in_head && parser_->is_header_done()) finish_head();
    if (needs_more) break;
  }
  return taken;
}

void RequestReader::finish_head() {
  std::string_view rest = lines_;
  const auto next_line = [&rest] {
    const std::string_view line = rest.substr(0, rest.find('\n'));
    rest.remove_prefix(line.size() + 1);
    return line;
  };
  target_ = next_line();
  while (!rest.empty()) {
    const std::string_view name = next_line();
    headers_.emplace_back(name, next_line());
  }
  if (!has_clear_length(request()))
    throw Refusal("a body needs either one Content-Length or Transfer-Encoding: chunked");
  if (parser_->is_done()) return;
  const std::string_view expectation = is_http_1_0_ ? std::string_view() : request().header("expect");
  awaits_continue_ = !expectation.empty();
  if (awaits_continue_ && !same_word(expectation, "100-continue")) throw Refusal("Expect must be 100-continue");
  if (missing_body_bytes() > max_body_bytes_) throw body_too_long(max_body_bytes_);
}

void RequestReader::reset() {
  constexpr size_t kKeptHeadBytes = 1024;
  parser_.reset();
  lines_.clear();
  headers_.clear();
  if (head_bytes_ > kKeptHeadBytes) {
    lines_.shrink_to_fit();
    headers_.shrink_to_fit();
  }
  free_body();
  method_ = target_ = {};
  head_bytes_ = 0;
  is_http_1_0_ = awaits_continue_ = false;
}

}  // namespace capstan::http
