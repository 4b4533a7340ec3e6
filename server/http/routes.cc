#include "server/http/routes.h"

#include "server/http/assets.h"
#include "server/http/batch_api.h"
#include "server/http/cluster_api.h"
#include "server/http/command_api.h"
#include "server/http/data_api.h"
#include "server/http/idempotency.h"
#include "server/http/json_body.h"

namespace capstan::http {
namespace {

Refusal no_such_path() { return {404, "NO_SUCH_PATH", "there is no such path; /openapi.yaml lists them"}; }

Exchange get_asset(ApiCall& call) {
  const std::string_view path = call.request.path() == "/" ? "/console/index.html" : call.request.path();
  Response response{.body = ResponseBody(std::string(find_asset(path))), .content_type = "text/plain; charset=utf-8"};
  if (response.body.size() == 0) throw no_such_path();
  if (path.ends_with(".html")) response.content_type = "text/html; charset=utf-8";
  if (path.ends_with(".css")) response.content_type = "text/css; charset=utf-8";
  if (path.ends_with(".js")) response.content_type = "text/javascript; charset=utf-8";
  response.header = {"Content-Security-Policy",
                     "default-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
                     "require-trusted-types-for 'script'"};
  return Exchange::answering(std::move(response));
}

constexpr Route kRoutes[] = {
    {"GET", "/kv/{key}", get_key},
    {"PUT", "/kv/{key}", put_key},
    {"DELETE", "/kv/{key}", delete_key},
    {"POST", "/batch", post_batch},
    {"POST", "/command", post_command},
    {"GET", "/siblings/{key}", get_siblings},
    {"PUT", "/siblings/{key}", put_siblings},
    {"GET", "/replicas/{key}", get_replicas},
    {"GET", "/cluster/status", get_cluster_status},
    {"GET", "/cluster/nodes", get_cluster_nodes},
    {"GET", "/cluster/leader", get_cluster_leader},
    {"GET", "/health", get_health, false},
    {"GET", "/ready", get_ready, false},
    {"GET", "/metrics", get_metrics},
    {"GET", "/openapi.yaml", get_asset},
    // The console's files have no data, and include its login page.
    {"GET", "/", get_asset, false},
    {"GET", "/console/{file}", get_asset, false},
};

// Ignoring one of these would store something that the client did not intend.
void refuse_unsupported_headers(const Request& request) {
  if (!request.header("if-match").empty() || !request.header("if-none-match").empty())
    throw Refusal("If-Match and If-None-Match are not supported; use the parameter if-version");
  if (!request.header("content-encoding").empty() || !request.header("content-range").empty())
    throw Refusal("Content-Encoding and Content-Range are not supported");
}

}  // namespace

const Route& find_route(const Request& request) {
  const std::string_view path = request.path();
  const std::string_view method = request.only_reads() ? "GET" : request.method;
  std::string allowed;
  for (const Route& route : kRoutes) {
    const size_t rest = route.path.find('{');
    if (path.substr(0, rest) != route.path.substr(0, rest)) continue;
    if (route.method == method) return route;
    allowed.append(allowed.empty() ? "" : ", ").append(route.method);
  }
  if (allowed.empty()) throw no_such_path();
  throw Refusal(405, "METHOD_NOT_ALLOWED", "this path takes " + allowed, {"Allow", allowed});
}

Exchange call_endpoint(const Route& route, const Request& request, Session& session) {
  if (!request.only_reads()) refuse_unsupported_headers(request);
  ApiCall call{request, session};
  call.parameters.add_query(request.query());
  if (route.path.ends_with("{key}")) {
    const std::string_view key = request.path().substr(route.path.find('{'));
    if (!key.empty()) call.parameters.add("key", percent_decode(key, false));
  }
  if (route.method == "PUT") {
    call.parameters.add_value_body(request);
  } else if (!request.body.empty()) {
    call.parameters.add_members(parse_json_body(request));
  }
  Exchange exchange = route.endpoint(call);
  call.parameters.finish();
  exchange.header = idempotency_header(request, call.coverage);
  return exchange;
}

}  // namespace capstan::http
