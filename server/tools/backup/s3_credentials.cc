#include "server/tools/backup/s3_credentials.h"

#include <absl/strings/ascii.h>

#include <algorithm>
#include <cstdlib>
#include <map>
#include <stdexcept>

#include "base/text_file.h"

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

S3Credentials find_s3_credentials() {
  S3Credentials found{environment_or("AWS_ACCESS_KEY_ID", ""), environment_or("AWS_SECRET_ACCESS_KEY", ""),
                      environment_or("AWS_SESSION_TOKEN", "")};
  const std::string path =
      environment_or("AWS_SHARED_CREDENTIALS_FILE", environment_or("HOME", "") + "/.aws/credentials");
  const std::string profile = environment_or("AWS_PROFILE", "default");
  if (found.access_key.empty()) found = read_profile(path, profile);
  if (found.access_key.empty() || found.secret_key.empty()) {
    throw std::runtime_error("no S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or add [" + profile +
                             "] to " + path);
  }
  const std::string in_headers = found.access_key + found.session_token;
  if (std::any_of(in_headers.begin(), in_headers.end(), absl::ascii_iscntrl))
    throw std::runtime_error("the S3 credentials contain a control character");
  return found;
}

}  // namespace capstan::backup
