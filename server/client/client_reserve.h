// A worker's connections beyond maxclients. Only a command can tell an administrator or a probe from an application, so
// a new connection waits here until it sends one. Belongs to the worker.
#pragma once

#include <span>
#include <string_view>
#include <vector>

#include "server/table/call.h"

namespace capstan {

class ClientContext;
class Connection;
struct CommandSpec;

inline constexpr std::string_view kTooManyClientsError = "ERR max number of clients reached";

class ClientReserve {
 public:
  explicit ClientReserve(ClientContext& context) : context_(context) {}

  // Gives a new connection a place within maxclients, or else one here, for which it may close another.
  void add(Connection& connection);
  // Frees the place of either kind.
  void remove(Connection& connection);
  // For a connection in the reserve. If it returns false, reply kTooManyClientsError; the connection then closes.
  bool admits(Connection& connection, const CommandSpec& spec, std::span<const std::string_view> words);
  // Once a second: hands out free places, and refuses the connections that have sent no command.
  void tick();

 private:
  struct Guest {
    Connection* connection;
    bool is_administrator = false;
  };

  bool take_ordinary_place(Connection& connection);
  void refuse(Connection& connection);

  ClientContext& context_;
  std::vector<Guest> guests_;
};

}  // namespace capstan
