// The reply to a failed login.
#pragma once

#include <string_view>

#include "server/client/client_host.h"
#include "server/execution/executor.h"

namespace capstan {

// The cluster map holds the users. Until a node has one, the login may be valid, so the client should try again.
inline std::string_view login_error(ClientHost& host, std::string_view final_error) {
  if (!host.settings().cluster || host.executor().shards().placement() != nullptr) return final_error;
  return "LOADING this node does not have the cluster's users yet, and its own files do not allow this login";
}

}  // namespace capstan
