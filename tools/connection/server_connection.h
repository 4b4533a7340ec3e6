// A blocking connection to one node. Replies are JSON values: strings, integers, null and arrays.
#pragma once

#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <vector>

#include "tools/connection/reply_error.h"
#include "tools/connection/resp_socket.h"

namespace capstan::tools {

using Json = nlohmann::ordered_json;

class ServerConnection {
 public:
  // Connects and authenticates. With `checks_release`, the first connection to an address also calls info().
  explicit ServerConnection(const ConnectionOptions& options);

  // Throws ReplyError for an error reply.
  Json call(const std::vector<std::string>& command);
  // For a command that the server may lack or the user may not run, which gives nullopt. Other errors throw.
  std::optional<Json> try_call(const std::vector<std::string>& command);
  // Sends the commands at once. Reads all replies before it throws the first error.
  std::vector<Json> call_together(const std::vector<std::vector<std::string>>& commands);
  // For a command that replies an array of maps.
  Json call_for_rows(const std::vector<std::string>& command);
  // Throws if the fields show a Capstan release that this tool does not support.
  std::map<std::string, std::string> info(const std::string& section);
  // Returns nullopt if the server does not know the directive.
  std::optional<std::string> config(const std::string& directive);
  // In all databases.
  uint64_t count_keys();
  // Those that this node stores, by INFO. Unlike DBSIZE, that is answered while an import keeps clients away.
  uint64_t count_stored_keys();
  // For transfers between calls that do not fit one reply per request.
  RespSocket& socket() { return socket_; }
  // Of later replies; 0: none.
  void set_timeout(int seconds) { socket_.set_timeout(seconds); }

 private:
  void check_release_once();

  RespSocket socket_;
};

// Part of the line in INFO replication for a tool such as the import, which announces no port.
inline constexpr std::string_view kToolReplica = ",port=0,";
// Returns the offset of each replica in the fields of INFO replication, or -1 while it synchronizes. It leaves out
// tools.
std::vector<int64_t> replica_offsets_in(const std::map<std::string, std::string>& info);
// Returns the addresses of the same replicas.
std::vector<std::string> replica_addresses_in(const std::map<std::string, std::string>& info);

// Converts a RESP2 map, in which names and values alternate.
Json to_object(const Json& pairs);

}  // namespace capstan::tools
