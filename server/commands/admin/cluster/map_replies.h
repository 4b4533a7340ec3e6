// Helpers for the commands on state that belongs to worker 0: the cluster map, the shards' layout, users and settings.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "resp/writer.h"
#include "server/table/command.h"

namespace capstan {

using WriteReply = std::function<void(resp::Writer&)>;
using SendReply = std::function<void(const WriteReply&)>;

// Runs `action` on worker 0. It sends the reply once, at any time.
Outcome on_first_worker(Call& call, std::function<void(Node&, const SendReply&)> action);
// OK, or the error's message.
void send_outcome(const SendReply& send, const Result<>& outcome);

// An entry of a map in a reply.
void write_entry(resp::Writer& writer, std::string_view name, std::string_view text);
void write_entry(resp::Writer& writer, std::string_view name, uint64_t number);
void write_entry(resp::Writer& writer, std::string_view name, const std::vector<std::string>& list);

}  // namespace capstan
