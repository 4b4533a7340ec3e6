#include "tools/backup/s3_credentials.h"

#include <absl/strings/ascii.h>

#include <algorithm>
#include <cstdlib>
#include <map>
#include <numeric>

#include "base/clock.h"
#include "base/text_file.h"
#include "tools/backup/aws_roles.h"
#include "tools/backup/object_store.h"
#include "tools/connection/printable.h"

namespace capstan::backup {
namespace {

std::string stripped(std::string_view text) { return std::string(trim_spaces(text)); }

S3Credentials read_profile(const std::string& path, const std::string& profile) {
  const Result<std::string> text = read_text_file(path);
  if (!text && text.error().code == ErrorCode::kNotFound) return {};
  if (!text) throw std::runtime_error("no S3 credentials: " + text.error().message);
  std::map<std::string, std::string> values;
  bool selected = false;
  for (const std::string& line : visible_lines(*text)) {
    if (line.starts_with('[')) {
      selected = stripped(line.substr(1, line.find(']') - 1)) == profile;
    } else if (const size_t equals = line.find('='); selected && equals != std::string::npos) {
      values[absl::AsciiStrToLower(stripped(line.substr(0, equals)))] = stripped(line.substr(equals + 1));
    }
  }
  return {values["aws_access_key_id"], values["aws_secret_access_key"], values["aws_session_token"]};
}

}  // namespace

std::string environment_or(const char* name, const std::string& fallback) {
  const char* const value = std::getenv(name);
  return value != nullptr && *value != '\0' ? value : fallback;
}

// Renewing after half of the remaining time leaves the other half for an outage of the provider.
S3Credentials S3CredentialChain::renewed_role(const std::string& source,
                                              const std::function<S3Credentials()>& fetch) try {
  if (wall_ms() < renewal_ms_) return role_;
  role_ = fetch();
  renewal_ms_ = std::midpoint(wall_ms(), role_.expires_ms);
  return role_;
} catch (const std::exception& error) {
  constexpr int64_t kRetryMs = 60'000;
  const std::string text = "cannot get S3 credentials from " + source + ": " + error.what();
  // Once the role has worked, a refusal may pass too, for example with the next token.
  if (role_.access_key.empty() && dynamic_cast<const TemporaryError*>(&error) == nullptr)
    throw std::runtime_error(text);
  if (wall_ms() >= role_.expires_ms) throw TemporaryError(text);
  tools::print_warning(text + "; the previous ones are still valid");
  renewal_ms_ = std::min(wall_ms() + kRetryMs, std::midpoint(wall_ms(), role_.expires_ms));
  return role_;
}

bool S3CredentialChain::expire_role() {
  renewal_ms_ = role_.expires_ms = 0;
  return !role_.access_key.empty();
}

S3Credentials S3CredentialChain::current(const std::string& region) {
  S3Credentials found{environment_or("AWS_ACCESS_KEY_ID", ""), environment_or("AWS_SECRET_ACCESS_KEY", ""),
                      environment_or("AWS_SESSION_TOKEN", "")};
  const std::string path =
      environment_or("AWS_SHARED_CREDENTIALS_FILE", environment_or("HOME", "") + "/.aws/credentials");
  const std::string profile = environment_or("AWS_PROFILE", "default");
  if (found.access_key.empty()) found = read_profile(path, profile);
  if (const auto file = environment_or("AWS_WEB_IDENTITY_TOKEN_FILE", ""); found.access_key.empty() && !file.empty())
    found = renewed_role("STS for AWS_WEB_IDENTITY_TOKEN_FILE", [&] { return fetch_web_identity_role(file, region); });
  constexpr const char* kContainerUrl = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
  if (const auto url = environment_or(kContainerUrl, ""); found.access_key.empty() && !url.empty())
    found = renewed_role(kContainerUrl, [&] { return fetch_container_role(url); });
  if (found.access_key.empty() || found.secret_key.empty()) {
    throw std::runtime_error("no S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, add [" + profile +
                             "] to " + path + ", or give the pod a role");
  }
  const std::string in_headers = found.access_key + found.session_token;
  if (std::any_of(in_headers.begin(), in_headers.end(), absl::ascii_iscntrl))
    throw std::runtime_error("the S3 credentials contain a control character");
  return found;
}

}  // namespace capstan::backup
