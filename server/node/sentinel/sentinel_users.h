// Finds out whether a client's host uses Sentinel, that is, whether it is connected to the sentinel port of any node.
// The question is a NodePoll whose body is the host, and whose answer is 0 or 1.
#pragma once

#include <functional>
#include <span>
#include <string>
#include <string_view>

#include "base/result.h"

namespace capstan {

class Worker;

inline constexpr std::string_view kSentinelUserMessage = "sentinel-user";

// Calls `done` once on the same worker, perhaps before it returns. A node that does not answer soon is left out.
void find_sentinel_user(Worker& worker, std::string_view host, const std::function<void(bool)>& done);

// On worker 0: a kSentinelUserMessage from another node.
Result<> receive_sentinel_user_message(Worker& first, const std::string& node, std::span<const std::string_view> words);

}  // namespace capstan
