#pragma once

#include <string>

namespace capstan::backup {

struct S3Credentials {
  std::string access_key;
  std::string secret_key;
  std::string session_token;
};

// From the AWS_* variables, or else the shared credentials file. It uses no other source, and throws without one.
S3Credentials find_s3_credentials();

// An empty variable counts as unset.
std::string environment_or(const char* name, const std::string& fallback);

}  // namespace capstan::backup
