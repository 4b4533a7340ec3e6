// Signed requests to one S3 bucket, with bounded retries.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "server/tools/backup/object_store.h"

namespace capstan::backup {

class S3Client {
 public:
  struct Request {
    std::string method;
    std::string key;
    std::map<std::string, std::string> query = {};
    std::string_view body = {};
    std::string range = {};
  };
  struct Response {
    long status = 0;
    std::string body;
    std::string etag;
  };

  S3Client(const Location& location, const std::string& bucket);
  // Throws unless the request succeeds.
  Response send(const Request& request);

 private:
  std::string url_of(const Request& request) const;
  // After a transport error the status is 0, and the body describes the error.
  Response attempt(const Request& request);

  std::string bucket_url_;
  std::string region_;
  std::unique_ptr<void, void (*)(void*)> curl_;
};

}  // namespace capstan::backup
