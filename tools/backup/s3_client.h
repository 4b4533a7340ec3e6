// Signed requests to one S3 bucket, with retries. Several threads may share a client.
#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "tools/backup/object_store.h"
#include "tools/backup/s3_credentials.h"

namespace capstan::backup {

// An error that repeating the request would not cure.
struct S3Refusal : std::runtime_error {
  S3Refusal(const std::string& text, std::string error_code) : runtime_error(text), code(std::move(error_code)) {}
  std::string code;  // such as NoSuchKey; may be empty
};

class S3Client {
 public:
  struct Request {
    std::string method;
    std::string key;
    std::map<std::string, std::string> query = {};
    std::string_view body = {};
    std::string range = {};
    bool optional = false;  // it does not wait for the end of an outage
  };
  struct Response {
    long status = 0;
    std::string body;
    std::string etag;
  };

  S3Client(const Location& location, const std::string& bucket);
  // Throws S3Refusal, or TemporaryError when it gives up.
  Response send(const Request& request);
  // After a transport error or an outage of the role's provider, the status is 0, and the body describes the error.
  Response attempt(const Request& request);

 private:
  using Handle = std::unique_ptr<void, void (*)(void*)>;

  std::string url_of(const Request& request) const;
  Handle take_handle();
  bool expire_role();

  std::string bucket_url_;
  std::string region_;
  const decltype(Location::outlasts_outage) outlasts_outage_;
  std::mutex mutex_;  // guards the members below
  S3CredentialChain credentials_;
  std::vector<Handle> idle_handles_;  // of libcurl; each keeps its connection open
};

}  // namespace capstan::backup
