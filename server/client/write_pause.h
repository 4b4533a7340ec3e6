// Decides which commands CLIENT PAUSE WRITE holds. A script or function passes if it declares the flag no-writes.
// Stored code may be on another node, so its command waits while its flags are looked up. Belongs to a worker.
#pragma once

#include <map>
#include <span>
#include <string>
#include <string_view>

#include "server/client/shard_calls.h"

namespace capstan {

class WritePause {
 public:
  explicit WritePause(ClientHost& host) : host_(host) {}

  // Postponed connections are resumed when a look-up changes the answer.
  bool holds(const CommandSpec& spec, std::span<const std::string_view> words);
  // Forgets the look-ups. Call it when a pause ends.
  void reset();

 private:
  bool stored_code_only_reads(bool is_function, std::string_view name, ShardId shard);

  ClientHost& host_;
  // By "is a function" and name. False until the look-up is answered.
  std::map<std::pair<bool, std::string>, bool> only_reads_;
  ShardCalls calls_{host_};
};

}  // namespace capstan
