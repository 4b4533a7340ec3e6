#pragma once

#include <cstdint>
#include <functional>
#include <string>

namespace capstan::backup {

struct S3Credentials {
  std::string access_key;
  std::string secret_key;
  std::string session_token;
  int64_t expires_ms = 0;  // Unix time; only for a role
};

// Takes the first source that is configured: keys in variables, the shared credentials file, a web identity, or a
// container's endpoint. It never asks the instance metadata service.
class S3CredentialChain {
 public:
  // Throws if there are no valid credentials, and TemporaryError if waiting may cure that.
  S3Credentials current(const std::string& region);
  // Makes the next call fetch the role's credentials again. Returns false if no role is in use.
  bool expire_role();

 private:
  S3Credentials renewed_role(const std::string& source, const std::function<S3Credentials()>& fetch);

  S3Credentials role_;
  int64_t renewal_ms_ = 0;  // Unix time
};

// An empty variable counts as unset.
std::string environment_or(const char* name, const std::string& fallback);

}  // namespace capstan::backup
