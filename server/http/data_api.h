// The endpoints on one key: /kv, /siblings and /replicas.
#pragma once

#include "server/http/routes.h"

namespace capstan::http {

// A GET, PUT or DELETE, alone or in a batch.
struct KeyOperation {
  enum class Type : uint8_t { kGet, kPut, kDelete };

  // Takes the key, the condition, and for a PUT the value and the TTL.
  KeyOperation(Type its_type, Parameters& parameters);
  Words command() const;
  // Returns nullopt if the reply means success.
  std::optional<ApiResult> failure(const Json& reply) const;
  // Moves from the operation and from the reply.
  ApiResult take_result(Json& reply);

  Type type;
  std::string key;
  std::optional<std::string> if_version;
  std::string value;
  std::optional<int64_t> ttl_ms;
};

struct RequestLevel {
  // Returns the CONSISTENCY prefix for a command with this ONCE token, or without one. It may be empty.
  Words prefix(std::string_view token = {}) const;
  // Returns the level for a request that reads, or else only writes. In a prefix, the R of a login or directive would
  // become mandatory for a write.
  RequestLevel for_request(bool reads) const;

  Consistency consistency;
  bool is_given = false;  // by a parameter
  std::string key;        // the Idempotency-Key; empty if it cannot be used
};

std::optional<Quorum> take_quorum(Parameters& parameters, std::string_view name);
// Takes consistency, w, r and timeout. Options without a level amend the level that the directives give these keys.
RequestLevel take_request_level(ApiCall& call, std::span<const std::string> keys);
// The same as a prefix, for a request that is one command or transaction on keys.
Words take_level(ApiCall& call, std::span<const std::string> keys, bool reads);

Exchange get_key(ApiCall& call);
Exchange put_key(ApiCall& call);
Exchange delete_key(ApiCall& call);
Exchange get_siblings(ApiCall& call);
Exchange put_siblings(ApiCall& call);
Exchange get_replicas(ApiCall& call);

}  // namespace capstan::http
