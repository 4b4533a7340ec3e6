// The table of endpoints. openapi.yaml describes them.
#pragma once

#include "server/client/session.h"
#include "server/http/parameters.h"

namespace capstan::http {

struct ApiCall {
  const Request& request;
  Session& session;
  Parameters parameters;  // from the query, and the key from the path
};

struct Route {
  std::string_view method;
  std::string_view path;  // a final {name} matches the rest
  Exchange (*endpoint)(ApiCall&);
  bool needs_password = true;

  // Only requests for data are traced, not probes and scrapes.
  bool traced() const { return method != "GET" || path.ends_with("{key}"); }
};

// Both throw a Refusal.
const Route& find_route(const Request& request);
Exchange call_endpoint(const Route& route, const Request& request, Session& session);

}  // namespace capstan::http
