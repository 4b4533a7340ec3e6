#include "tools/backup/aws_roles.h"

#include <absl/strings/ascii.h>
#include <absl/strings/str_replace.h>
#include <absl/time/time.h>
#include <re2/re2.h>

#include <nlohmann/json.hpp>
#include <pugixml.hpp>

#include "base/clock.h"
#include "base/text_file.h"
#include "tools/backup/aws_http.h"
#include "tools/backup/object_store.h"

namespace capstan::backup {
namespace {

// Kubernetes replaces the file before its token expires, so every request reads it.
std::string read_role_token(const std::string& path) {
  const Result<std::string> text = read_text_file(path);
  if (!text) throw std::runtime_error(text.error().message);
  if (trim_spaces(*text).empty()) throw std::runtime_error(path + " is empty");
  return std::string(trim_spaces(*text));
}

// Posts the form, which contains the token. Without a form, it sends a GET with the token in a header.
std::string ask_role_provider(const std::string& url, const std::string& token, const std::string& form) {
  if (std::ranges::any_of(token, absl::ascii_iscntrl)) throw std::runtime_error("the token has a control character");
  const std::unique_ptr<CURL, void (*)(CURL*)> curl(curl_easy_init(), &curl_easy_cleanup);
  curl_easy_setopt(curl.get(), CURLOPT_TIMEOUT, 10L);
  curl_easy_setopt(curl.get(), CURLOPT_PROTOCOLS_STR, "http,https");
  if (url.starts_with("http:")) curl_easy_setopt(curl.get(), CURLOPT_PROXY, "");  // a proxy would see the secrets
  if (!form.empty()) curl_easy_setopt(curl.get(), CURLOPT_POSTFIELDS, form.c_str());
  const auto [code, status, body] =
      perform_http(curl.get(), url, {{"Authorization", form.empty() ? token : ""}}, 64 << 10);
  if (status == 200) return body;
  if (status == 0) throw TemporaryError(body);
  std::string text = status < 400 ? "" : absl::StrReplaceAll(body, {{token, "..."}, {percent_encoded(token), "..."}});
  RE2::GlobalReplace(&text, R"((<[^>]*>|\s)+)", " ");  // STS answers in XML
  text = "HTTP " + std::to_string(status) + " " + std::string(trim_spaces(text).substr(0, 300));
  if (status >= 500 || status == 429 ||
      RE2::PartialMatch(text, "Throttling|IDPCommunicationError|InvalidIdentityToken"))
    throw TemporaryError(text);
  throw std::runtime_error(text);
}

S3Credentials role_in_reply(const std::function<std::string(const char*)>& field, const char* token_name) {
  absl::Time end;
  const bool has_end = absl::ParseTime(absl::RFC3339_full, field("Expiration"), &end, nullptr);
  S3Credentials role{field("AccessKeyId"), field("SecretAccessKey"), field(token_name), absl::ToUnixMillis(end)};
  if (!has_end || role.access_key.empty() || role.secret_key.empty() || role.session_token.empty())
    throw std::runtime_error("the reply lacks a key, the session token or the expiry time");
  if (role.expires_ms <= wall_ms()) throw TemporaryError("they have expired already; check this machine's clock");
  return role;
}

}  // namespace

std::string default_sts_url(const std::string& region) {
  return "https://sts." + region + (region.starts_with("cn-") ? ".amazonaws.com.cn" : ".amazonaws.com");
}

bool is_allowed_container_url(const std::string& url) {
  return url.starts_with("https://") ||
         RE2::FullMatch(url, R"(http://(localhost|127(\.(25[0-5]|(2[0-4]|1\d|[1-9])?\d)){3}|\[::1\]|)"
                             R"(169\.254\.170\.(2|23)|\[fd00:ec2::23\])(:\d+)?(/.*)?)");
}

S3Credentials fetch_web_identity_role(const std::string& token_file, const std::string& region) {
  const std::string role = environment_or("AWS_ROLE_ARN", "");
  if (role.empty()) throw std::runtime_error("AWS_ROLE_ARN is not set");
  const std::string token = read_role_token(token_file);
  const std::string reply = ask_role_provider(
      environment_or("AWS_ENDPOINT_URL_STS", environment_or("AWS_ENDPOINT_URL", default_sts_url(region))), token,
      "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=" + percent_encoded(role) +
          "&RoleSessionName=" + percent_encoded(environment_or("AWS_ROLE_SESSION_NAME", "capstan-admin")) +
          "&WebIdentityToken=" + percent_encoded(token));
  pugi::xml_document document;
  document.load_buffer(reply.data(), reply.size(), pugi::parse_default | pugi::parse_trim_pcdata);
  const auto fields = document.document_element().child("AssumeRoleWithWebIdentityResult").child("Credentials");
  return role_in_reply([&](const char* name) { return fields.child_value(name); }, "SessionToken");
}

S3Credentials fetch_container_role(const std::string& url) {
  if (!is_allowed_container_url(url))
    throw std::runtime_error("the URL needs https://, or http:// with loopback or the agent of ECS or EKS");
  const std::string file = environment_or("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "");
  const auto token = file.empty() ? environment_or("AWS_CONTAINER_AUTHORIZATION_TOKEN", "") : read_role_token(file);
  // The parser's own errors would quote the reply.
  const auto reply = nlohmann::ordered_json::parse(ask_role_provider(url, token, ""), nullptr, false);
  return role_in_reply([&](const char* name) { return reply.contains(name) ? reply.value(name, "") : ""; }, "Token");
}

}  // namespace capstan::backup
