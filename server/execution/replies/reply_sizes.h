// Predicts the size of a request's reply from recent ones. Each client has its own figure for a command. Clients
// without one share a figure, which follows the first replies of other new clients. So a client that asks for much does
// not make the requests of others look large. Belongs to the worker.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>

namespace capstan {

struct CommandSpec;

class ReplySizes {
 public:
  // No command is followed, and all replies are expected to be small.
  bool empty() const { return commands_.empty(); }
  bool follows(const CommandSpec* command) const { return commands_.contains(command); }
  uint64_t expected(uint64_t client, const CommandSpec* command) const;

  // Begins to follow the command, or goes on doing so.
  void note_large(uint64_t client, const CommandSpec* command, uint64_t bytes, int64_t now_ms);
  // Does nothing unless the command is followed.
  void note_small(uint64_t client, const CommandSpec* command, uint64_t bytes);
  // Gives the client this figure if it has none. Its first reply then does not count as that of a new client.
  void introduce(uint64_t client, const CommandSpec* command, uint64_t bytes);
  // What the command's clients have got so far says nothing about their next replies.
  void forget_clients(const CommandSpec* command);
  // Stops following the commands that have had no large reply since then.
  void forget_before(int64_t ms);

 private:
  struct Command {
    uint64_t of_new_clients = 0;
    absl::flat_hash_map<uint64_t, uint64_t> by_client;
    int64_t last_large_ms = 0;
  };

  static void note(Command& command, uint64_t client, uint64_t bytes);

  absl::flat_hash_map<const CommandSpec*, Command> commands_;
};

}  // namespace capstan
