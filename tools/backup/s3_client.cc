#include "tools/backup/s3_client.h"

#include <absl/strings/escaping.h>
#include <openssl/evp.h>

#include <algorithm>
#include <pugixml.hpp>

#include "tools/backup/aws_http.h"
#include "tools/backup/interrupt.h"
#include "tools/backup/s3_signature.h"

namespace capstan::backup {
namespace {

constexpr int kS3Attempts = 7;
constexpr std::chrono::milliseconds kFirstBackoff(100);
constexpr std::chrono::milliseconds kLongestBackoff(3200);

// Empty if OpenSSL is configured without MD5. Only buckets with Object Lock need it.
std::string md5_base64(std::string_view bytes) {
  unsigned char digest[EVP_MAX_MD_SIZE];
  unsigned size = 0;
  if (EVP_Digest(bytes.data(), bytes.size(), digest, &size, EVP_md5(), nullptr) != 1) return "";
  return absl::Base64Escape({reinterpret_cast<const char*>(digest), size});
}

// "Code: Message" of an error document, or empty.
std::string s3_error_in(const std::string& body) {
  pugi::xml_document document;
  document.load_buffer(body.data(), body.size());
  const pugi::xml_node error = document.child("Error");
  return error.empty() ? "" : std::string(error.child_value("Code")) + ": " + error.child_value("Message");
}

bool is_transient(long status, const std::string& code) {
  if (status == 501) return false;  // NotImplemented
  return status < 300 || status >= 500 || status == 408 || status == 429 || code == "RequestTimeout" ||
         code == "OperationAborted" || code == "BadDigest" || code == "IncompleteBody";
}

bool is_misconfiguration(CURLcode code) {
  return code == CURLE_URL_MALFORMAT || code == CURLE_UNSUPPORTED_PROTOCOL || code == CURLE_PEER_FAILED_VERIFICATION ||
         code == CURLE_SSL_CACERT_BADFILE || code == CURLE_WRITE_ERROR || code == CURLE_BAD_FUNCTION_ARGUMENT ||
         code == CURLE_NOT_BUILT_IN;
}

}  // namespace

S3Client::S3Client(const Location& location, const std::string& bucket)
    : region_(location.s3_region), outlasts_outage_(location.outlasts_outage) {
  if (region_.empty()) region_ = environment_or("AWS_REGION", environment_or("AWS_DEFAULT_REGION", "us-east-1"));
  for (const std::string& name : {bucket, region_}) {
    if (name.empty() || percent_encoded(name) != name)
      throw std::runtime_error("invalid S3 bucket or region '" + name + "'");
  }
  std::string endpoint = location.s3_endpoint;
  if (endpoint.empty()) endpoint = environment_or("AWS_ENDPOINT_URL_S3", environment_or("AWS_ENDPOINT_URL", ""));
  if (endpoint.empty()) endpoint = "https://s3." + region_ + ".amazonaws.com";
  if (!endpoint.starts_with("http://") && !endpoint.starts_with("https://"))
    throw std::runtime_error("the S3 endpoint must begin with http:// or https://");
  // S3 does not use a URL's "user:password@", which must not reach the Host header or error messages.
  const size_t host = endpoint.find("://") + 3;
  if (const size_t at = endpoint.rfind('@', endpoint.find('/', host)); at != std::string::npos)
    endpoint.erase(host, at + 1 - host);
  bucket_url_ = endpoint + (endpoint.ends_with('/') ? "" : "/") + bucket;
}

std::string S3Client::url_of(const Request& request) const {
  std::string url = bucket_url_ + (request.key.empty() ? "" : "/") + percent_encoded(request.key, true);
  char separator = '?';
  for (const auto& [name, value] : request.query)
    url += std::exchange(separator, '&') + name + "=" + percent_encoded(value);
  return url;
}

S3Client::Handle S3Client::take_handle() {
  const std::lock_guard lock(mutex_);
  if (idle_handles_.empty()) idle_handles_.emplace_back(curl_easy_init(), &curl_easy_cleanup);
  Handle handle = std::move(idle_handles_.back());
  idle_handles_.pop_back();
  if (handle == nullptr) throw std::runtime_error("cannot initialise libcurl");
  return handle;
}

bool S3Client::expire_role() {
  const std::lock_guard lock(mutex_);
  return credentials_.expire_role();
}

S3Client::Response S3Client::attempt(const Request& request) try {
  const std::string url = url_of(request);
  S3Headers headers{{"content-type", "application/octet-stream"}};
  if (const std::string md5 = request.method == "PUT" ? md5_base64(request.body) : ""; !md5.empty())
    headers["content-md5"] = md5;
  // The credentials may have changed since the last attempt.
  std::unique_lock lock(mutex_);
  sign_s3_request(request.method, url, request.body, credentials_.current(region_), region_, headers);
  lock.unlock();
  Handle handle = take_handle();
  CURL* const curl = handle.get();
  curl_easy_reset(curl);
  curl_easy_setopt(curl, CURLOPT_PATH_AS_IS, 1L);
  curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, request.method.c_str());
  curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT, 10L);
  curl_easy_setopt(curl, CURLOPT_LOW_SPEED_LIMIT, 1L);
  curl_easy_setopt(curl, CURLOPT_LOW_SPEED_TIME, request.method == "POST" ? 600L : 60L);
  if (!request.range.empty()) curl_easy_setopt(curl, CURLOPT_RANGE, request.range.c_str());
  if (request.method == "PUT" || request.method == "POST") {
    curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(request.body.size()));
    curl_easy_setopt(curl, CURLOPT_POSTFIELDS, request.body.empty() ? "" : request.body.data());
  }
  auto [code, status, body] = perform_http(curl, url, headers, 16 << 20);
  if (is_misconfiguration(code)) throw S3Refusal(bucket_url_ + ": " + body, "");
  Response response{status, std::move(body), ""};
  if (curl_header* etag = nullptr; curl_easy_header(curl, "ETag", 0, CURLH_HEADER, -1, &etag) == CURLHE_OK)
    response.etag = etag->value;
  lock.lock();
  idle_handles_.push_back(std::move(handle));
  return response;
} catch (const TemporaryError& error) {
  return {0, error.what(), ""};
}

S3Client::Response S3Client::send(const Request& request) {
  std::chrono::milliseconds backoff = kFirstBackoff;
  for (int64_t attempts = 1;; ++attempts) {
    Response response = attempt(request);
    const long status = response.status;
    // Completing a multipart upload can fail after the status 200 has been sent.
    if (status / 100 == 2 && (request.method != "POST" || s3_error_in(response.body).empty())) return response;
    const std::string error = status == 0 ? response.body : s3_error_in(response.body);
    const std::string code = error.substr(0, error.find(':'));
    const std::string text = request.method + " " + bucket_url_ + "/" + request.key +
                             " failed: " + (status == 0 ? "" : "HTTP " + std::to_string(status) + " ") + error;
    const bool renews = code == "ExpiredToken" && expire_role();
    if (!renews && !is_transient(status, code)) throw S3Refusal(text, code);
    if (attempts >= kS3Attempts &&
        (request.optional || !outlasts_outage_ || !outlasts_outage_(text, attempts == kS3Attempts)))
      throw TemporaryError(text);
    interruptible_sleep(backoff);
    backoff = std::min(2 * backoff, kLongestBackoff);
  }
}

}  // namespace capstan::backup
