// A blocking connection to one node. Replies are JSON values: strings, integers, null and arrays.
#pragma once

#include <map>
#include <nlohmann/json.hpp>
#include <stdexcept>
#include <string>
#include <vector>

#include "server/tools/connection/resp_socket.h"

namespace capstan::tools {

using Json = nlohmann::ordered_json;

// An error reply.
struct ReplyError : std::runtime_error {
  using runtime_error::runtime_error;
  bool has_prefix(std::string_view prefix) const { return std::string_view(what()).starts_with(prefix); }
};

class ServerConnection {
 public:
  // Connects and authenticates.
  explicit ServerConnection(const ConnectionOptions& options);

  Json call(const std::vector<std::string>& command);
  // For a command that replies an array of maps.
  Json call_for_rows(const std::vector<std::string>& command);
  std::map<std::string, std::string> info(const std::string& section);
  // In all databases.
  uint64_t count_keys();
  // For transfers between calls that do not fit one reply per request.
  RespSocket& socket() { return socket_; }
  // Of later replies; 0: none.
  void set_timeout(int seconds) { socket_.set_timeout(seconds); }

 private:
  RespSocket socket_;
};

// Converts a RESP2 map, in which names and values alternate.
Json to_object(const Json& pairs);

}  // namespace capstan::tools
