// The table of endpoints. openapi.yaml describes them.
#pragma once

#include "server/client/session.h"
#include "server/http/parameters.h"

namespace capstan::http {

// How much of a request its Idempotency-Key keeps from running twice.
enum class KeyCoverage : uint8_t { kNone, kPart, kWhole };

struct ApiCall {
  const Request& request;
  Session& session;
  Parameters parameters;  // from the query, and the key from the path
  KeyCoverage coverage = KeyCoverage::kNone;
};

struct Route {
  std::string_view method;
  std::string_view path;  // a final {name} matches the rest
  Exchange (*endpoint)(ApiCall&);
  bool needs_password = true;

  // Other requests, such as probes and scrapes, are not traced, and are served beyond maxclients.
  bool is_for_data() const { return method != "GET" || path.ends_with("{key}"); }
};

// Both throw a Refusal.
const Route& find_route(const Request& request);
Exchange call_endpoint(const Route& route, const Request& request, Session& session);

}  // namespace capstan::http
