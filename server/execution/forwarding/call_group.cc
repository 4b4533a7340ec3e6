#include "server/execution/forwarding/call_group.h"

#include <vector>

#include "server/execution/forwarding/forwarding.h"

namespace capstan {
namespace {

// The request that reaches a limit is the group's last.
constexpr uint32_t kMaxGroupCalls = 64;
constexpr size_t kMaxGroupBytes = 16 << 10;

struct StoredCommand {
  const CommandSpec& spec;
  Decoder arguments;
};

StoredCommand read_stored_command(Decoder& in) {
  const CommandSpec& spec = command_by_number(in.varint());
  return {spec, Decoder(in.bytes())};
}

}  // namespace

CallGroup::CallGroup(const Task& first, uint64_t id, unsigned node)
    : origin_(first),
      first_id_(id),
      ticket_(first.ticket),
      shard_(first.shard),
      node_(node),
      consistency_(first.consistency),
      deadline_(first.deadline) {
  ticket_.follows_calls = true;
  advance();
}

void CallGroup::advance() {
  ++origin_.reply_to.place;
  ++first_id_;
  ++ticket_.number;
}

bool CallGroup::takes(const RequestOrigin& origin, ShardId shard, const BasicConsistency& consistency) const {
  RequestOrigin expected = origin_;
  expected.reply_to.place += size_;
  expected.needs_leader = origin.needs_leader;  // a read behind an unanswered call goes to the leader in any case
  return size_ < kMaxGroupCalls && commands_.size() < kMaxGroupBytes && origin == expected && shard == shard_ &&
         consistency == consistency_;
}

CallTicket CallGroup::add(const CommandSpec& spec, std::span<const std::string_view> words) {
  constexpr size_t kLengthBytes = sizeof(uint32_t);
  size_t bytes = 0;
  for (const std::string_view word : words) bytes += kLengthBytes + word.size();
  constexpr size_t kTypicalCalls = 16;
  if (commands_.empty()) commands_.reserve(std::min(kTypicalCalls * (bytes + kLengthBytes), kMaxGroupBytes));
  Encoder out(commands_);
  out.varint(spec.number.value());
  out.varint(bytes);
  const size_t begin = commands_.size();
  commands_.resize(begin + bytes);
  char* to = &commands_[begin];
  for (const std::string_view word : words) {
    store_le(to, static_cast<uint32_t>(word.size()));
    to += kLengthBytes + word.copy(to + kLengthBytes, word.size());
  }
  CallTicket ticket = ticket_;
  ticket.number += size_++;
  return ticket;
}

void CallGroup::drop_first() {
  Decoder in(std::string_view(commands_).substr(answered_bytes_));
  read_stored_command(in);
  answered_bytes_ = commands_.size() - in.remaining();
  --size_;
  advance();
}

void CallGroup::split(absl::FunctionRef<void(uint64_t, std::unique_ptr<Task>)> f) {
  std::vector<std::string_view> words;
  for (; !empty(); drop_first()) {
    Decoder in(std::string_view(commands_).substr(answered_bytes_));
    StoredCommand command = read_stored_command(in);
    words.clear();
    while (command.arguments.remaining() > 0) words.push_back(command.arguments.raw(command.arguments.u32()));
    std::unique_ptr<Task> task = make_task(origin_, shard_, {consistency_}, command.spec, OwnedArguments(words));
    task->ticket = ticket_;
    task->deadline = deadline_;
    task->forwarded = true;
    task->argument_bytes = forwarded_bytes(*task);
    f(first_id_, std::move(task));
  }
}

}  // namespace capstan
