// Collects one HTTP request at a time from a connection's bytes. Boost.Beast parses them; this class adds the limits,
// and keeps the parts. It does no I/O.
#pragma once

#include <memory>
#include <vector>

#include "server/http/message.h"

namespace capstan::http {

class RequestReader {
 public:
  // Of the URL and the headers together.
  static constexpr size_t kMaxHeadBytes = 16 << 10;

  RequestReader();
  RequestReader(const RequestReader&) = delete;
  ~RequestReader();

  // Returns how many bytes it has taken; the next call must begin with the others. After a Refusal, the connection's
  // further bytes have no meaning. Precondition: !is_complete().
  size_t read(std::string_view input, uint64_t max_body_bytes);
  bool is_complete() const;
  // Returns true once, if the client waits for "100 Continue" before it sends the body.
  bool take_wish_to_continue() { return std::exchange(awaits_continue_, false); }
  // 0 unless a Content-Length has been read.
  uint64_t missing_body_bytes() const;
  // Of the request so far.
  uint64_t size() const { return head_bytes_ + body_.size(); }

  // The views are valid until reset(). Precondition: is_complete().
  Request request() const { return {method_, target_, headers_, body_}; }
  std::string_view method() const { return method_; }
  bool is_http_1_0() const { return is_http_1_0_; }
  // Precondition: is_complete().
  bool keeps_alive() const;
  void free_body() { std::string().swap(body_); }
  // For the next request.
  void reset();

 private:
  class Parser;

  void finish_head();

  std::unique_ptr<Parser> parser_;  // from the first byte of a request
  std::string lines_;               // the target, and each name and value, with a line feed behind each
  std::string_view method_;
  std::string_view target_;
  std::vector<HeaderView> headers_;
  std::string body_;
  size_t head_bytes_ = 0;
  uint64_t max_body_bytes_ = 0;
  bool is_http_1_0_ = false;
  bool awaits_continue_ = false;
};

}  // namespace capstan::http
