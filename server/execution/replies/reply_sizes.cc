#include "server/execution/replies/reply_sizes.h"

#include <algorithm>

namespace capstan {

uint64_t ReplySizes::expected(uint64_t client, const CommandSpec* command) const {
  const auto sizes = commands_.find(command);
  if (sizes == commands_.end()) return 0;
  const auto own = sizes->second.by_client.find(client);
  return own != sizes->second.by_client.end() ? own->second : sizes->second.of_new_clients;
}

// A figure rises at once, and falls to a quarter with each smaller reply.
void ReplySizes::note(Command& command, uint64_t client, uint64_t bytes) {
  constexpr size_t kMaxClients = 16384;
  if (command.by_client.size() >= kMaxClients) command.by_client.clear();
  const auto [own, is_new] = command.by_client.try_emplace(client, bytes);
  uint64_t& figure = is_new ? command.of_new_clients : own->second;
  figure = std::max(bytes, figure / 4);
}

void ReplySizes::note_large(uint64_t client, const CommandSpec* command, uint64_t bytes, int64_t now_ms) {
  Command& sizes = commands_[command];
  sizes.last_large_ms = now_ms;
  note(sizes, client, bytes);
}

void ReplySizes::note_small(uint64_t client, const CommandSpec* command, uint64_t bytes) {
  if (const auto sizes = commands_.find(command); sizes != commands_.end()) note(sizes->second, client, bytes);
}

void ReplySizes::introduce(uint64_t client, const CommandSpec* command, uint64_t bytes) {
  if (const auto sizes = commands_.find(command); sizes != commands_.end())
    sizes->second.by_client.try_emplace(client, bytes);
}

void ReplySizes::forget_clients(const CommandSpec* command) {
  if (const auto sizes = commands_.find(command); sizes != commands_.end()) sizes->second.by_client.clear();
}

void ReplySizes::forget_before(int64_t ms) {
  absl::erase_if(commands_, [ms](const auto& each) { return each.second.last_large_ms < ms; });
}

}  // namespace capstan
