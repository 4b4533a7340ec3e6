#include "tools/backup/aws_http.h"

#include <absl/strings/ascii.h>
#include <absl/strings/escaping.h>

namespace capstan::backup {

HttpResult perform_http(CURL* curl, const std::string& url, const S3Headers& headers, size_t max_reply_bytes) {
  std::pair<std::string, size_t> reply("", max_reply_bytes);
  const curl_write_callback collect = [](char* bytes, size_t, size_t size, void* target) {
    auto& [body, limit] = *static_cast<decltype(reply)*>(target);
    return body.append(bytes, size).size() > limit ? 0 : size;
  };
  const std::string bundle = environment_or("AWS_CA_BUNDLE", "");
  char detail[CURL_ERROR_SIZE] = "";
  curl_slist* list = nullptr;
  for (const auto& [name, value] : headers) list = curl_slist_append(list, (name + ": " + value).c_str());
  curl_easy_setopt(curl, CURLOPT_URL, url.c_str());
  curl_easy_setopt(curl, CURLOPT_HTTPHEADER, list);
  curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
  curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, collect);
  curl_easy_setopt(curl, CURLOPT_WRITEDATA, &reply);
  curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, detail);
  curl_easy_setopt(curl, CURLOPT_CA_CACHE_TIMEOUT, 0L);  // the file may be renewed
  if (!bundle.empty()) curl_easy_setopt(curl, CURLOPT_CAINFO, bundle.c_str());
  const CURLcode code = curl_easy_perform(curl);
  curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, nullptr);
  curl_slist_free_all(list);
  if (code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CACERT_BADFILE)
    return {code, 0, detail + (" (AWS_CA_BUNDLE is " + (bundle.empty() ? "not set" : bundle) + ")")};
  if (code != CURLE_OK)
    return {code, 0, code == CURLE_WRITE_ERROR ? "the reply is too large" : curl_easy_strerror(code)};
  long status = 0;
  curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
  return {code, status, std::move(reply.first)};
}

std::string percent_encoded(std::string_view text, bool keep_slashes) {
  std::string out;
  for (const char c : text) {
    if (absl::ascii_isalnum(static_cast<unsigned char>(c)) || c == '-' || c == '_' || c == '.' || c == '~' ||
        (keep_slashes && c == '/')) {
      out += c;
    } else {
      out += "%" + absl::AsciiStrToUpper(absl::BytesToHexString({&c, 1}));
    }
  }
  return out;
}

}  // namespace capstan::backup
