// A blocking connection to one node, on hiredis. Replies are JSON values: strings, integers, null and arrays.
#pragma once

#include <map>
#include <memory>
#include <nlohmann/json.hpp>
#include <stdexcept>
#include <string>
#include <vector>

struct redisContext;

namespace capstan::tools {

using Json = nlohmann::ordered_json;

// The node cannot be reached, or did not answer in time.
struct ConnectionError : std::runtime_error {
  using runtime_error::runtime_error;
};
// An error reply.
struct ReplyError : std::runtime_error {
  using runtime_error::runtime_error;
  bool has_prefix(std::string_view prefix) const { return std::string_view(what()).starts_with(prefix); }
};

struct ConnectionOptions {
  std::string host = "127.0.0.1";
  int port = 6379;
  std::string user;
  std::string password;
  int timeout_s = 10;

  std::string address() const;
  // The same options for "host:port" or "[IPv6]:port".
  ConnectionOptions at(const std::string& other) const;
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
  // For a RespSocket, which may use the connection between calls.
  int descriptor() const;
  // Of later replies; 0: none.
  void set_timeout(int seconds);

 private:
  std::string address_;
  std::unique_ptr<redisContext, void (*)(redisContext*)> context_;
};

// Converts a RESP2 map, in which names and values alternate.
Json to_object(const Json& pairs);

}  // namespace capstan::tools
