#include "server/http/browser_guard.h"

#include <algorithm>

#include "base/text.h"
#include "resp/glob.h"

namespace capstan::http {
namespace {

// Nobody can register an address or a name without a dot.
bool is_allowed_host(std::string_view host, std::span<const std::string> patterns) {
  const std::string_view name = host.substr(0, host.find(':'));
  if (!name.contains('.') || name.find_first_not_of("0123456789.") == std::string_view::npos) return true;
  return std::any_of(patterns.begin(), patterns.end(),
                     [name](const std::string& pattern) { return resp::glob_match(pattern, lower(name)); });
}

// The scheme is https behind a proxy.
bool is_own_origin(std::string_view origin, std::string_view host) {
  return same_word(origin, "http://" + std::string(host)) || same_word(origin, "https://" + std::string(host));
}

}  // namespace

void check_host_and_origin(const Request& request, std::span<const std::string> allowed_hosts) {
  const std::string_view host = request.header("host");
  if (!is_allowed_host(host, allowed_hosts)) {
    throw Refusal(403, "FORBIDDEN_HOST", "add the name in " + in_quotes(host) + " to http-allowed-hosts");
  }
  const std::string_view origin = request.header("origin");
  const std::string_view site = request.header("sec-fetch-site");
  const bool foreign_site = !site.empty() && site != "same-origin" && site != "none";
  // Other pages may link to the console.
  if ((foreign_site && request.path() != "/") || (!origin.empty() && !is_own_origin(origin, host))) {
    throw Refusal(403, "FORBIDDEN_ORIGIN", "requests from other web pages are not accepted");
  }
}

}  // namespace capstan::http
