#include "tools/backup/s3_signature.h"

#include <absl/strings/escaping.h>
#include <absl/time/time.h>
#include <openssl/sha.h>

#include <algorithm>

#include "base/clock.h"
#include "tools/backup/encryption.h"

namespace capstan::backup {

std::string sha256_hex(std::string_view bytes) {
  unsigned char digest[SHA256_DIGEST_LENGTH];
  SHA256(reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size(), digest);
  return absl::BytesToHexString({reinterpret_cast<const char*>(digest), sizeof digest});
}

void sign_s3_request(std::string_view method, std::string_view url, std::string_view body,
                     const S3Credentials& credentials, const std::string& region, S3Headers& headers) {
  const size_t host = url.find("://") + 3;
  const size_t path = url.find('/', host);
  const size_t query = std::min(url.find('?', path), url.size());
  const std::string time = absl::FormatTime("%Y%m%dT%H%M%SZ", absl::FromUnixMillis(wall_ms()), absl::UTCTimeZone());
  const std::string body_hash = sha256_hex(body);
  headers["host"] = url.substr(host, path - host);
  headers["x-amz-content-sha256"] = body_hash;
  headers["x-amz-date"] = time;
  if (!credentials.session_token.empty()) headers["x-amz-security-token"] = credentials.session_token;

  std::string request(method);
  request.append("\n").append(url.substr(path, query - path));
  request.append("\n").append(url.substr(std::min(query + 1, url.size()))).append("\n");
  std::string names;
  for (const auto& [name, value] : headers) {
    request.append(name).append(":").append(value).append("\n");
    names.append(names.empty() ? "" : ";").append(name);
  }
  request += "\n" + names + "\n" + body_hash;

  const std::string day = time.substr(0, time.find('T'));
  const std::string scope = day + "/" + region + "/s3/aws4_request";
  std::string key = "AWS4" + credentials.secret_key;
  for (const char* const part : {day.c_str(), region.c_str(), "s3", "aws4_request"}) key = hmac_sha256(key, part);
  const std::string signature =
      hmac_sha256(key, "AWS4-HMAC-SHA256\n" + time + "\n" + scope + "\n" + sha256_hex(request));
  headers["authorization"] = "AWS4-HMAC-SHA256 Credential=" + credentials.access_key + "/" + scope +
                             ", SignedHeaders=" + names + ", Signature=" + absl::BytesToHexString(signature);
}

}  // namespace capstan::backup
