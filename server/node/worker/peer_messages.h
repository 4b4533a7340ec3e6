// The table of messages between nodes: which worker takes each, and with which function.
#pragma once

#include <span>
#include <string_view>

#include "base/result.h"

namespace capstan {

class Worker;

// Call it on worker 0. A message is <name> <version> and further words; one with an unknown name is ignored. If another
// worker finds it malformed, Peers::reject_message() is called later.
Result<> route_peer_message(Worker& first, unsigned node, std::span<const std::string_view> words);

}  // namespace capstan
