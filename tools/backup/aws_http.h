// The parts of an HTTP request that S3 and the providers of credentials share.
#pragma once

#include <curl/curl.h>

#include "tools/backup/s3_signature.h"

namespace capstan::backup {

struct HttpResult {
  CURLcode code = CURLE_OK;
  long status = 0;  // 0: a transport error, which the body describes
  std::string body;
};

// `curl` is a new or reset handle with the request's other options. Redirects are not followed.
HttpResult perform_http(CURL* curl, const std::string& url, const S3Headers& headers, size_t max_reply_bytes);
// Encodes as SigV4's canonical form demands.
std::string percent_encoded(std::string_view text, bool keep_slashes = false);

}  // namespace capstan::backup
