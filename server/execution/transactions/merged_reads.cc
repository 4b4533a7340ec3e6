#include "server/execution/transactions/merged_reads.h"

#include "resp/reply_items.h"

namespace capstan {

void MergedReads::add(const PlannedCommand& command, std::string& reply) {
  if (command.database != command_.database || command.protocol != command_.protocol) start();
  if (words_.empty()) {
    groups_.emplace_back();
    command_ = command;
    words_.push_back(command.words[0]);
  }
  words_.insert(words_.end(), command.words.begin() + 1, command.words.end());
  groups_.back().requests.push_back({command.words.size() - 1, &reply});
}

void MergedReads::start() {
  if (words_.empty()) return;
  command_.words = words_;
  CHECK(planner_.start(command_, groups_.back().reply), "an MGET starts without a round");
  words_.clear();
}

bool MergedReads::split_replies() {
  for (const Group& group : groups_) {
    std::string_view rest = group.reply;
    if (!rest.starts_with('*')) return false;
    rest.remove_prefix(rest.find('\n') + 1);
    for (const auto& [keys, reply] : group.requests) {
      size_t bytes = 0;
      for (size_t i = 0; i < keys; ++i) bytes += resp::first_reply(rest.substr(bytes)).bytes.size();
      reply->append("*").append(std::to_string(keys)).append("\r\n").append(rest.substr(0, bytes));
      rest.remove_prefix(bytes);
    }
  }
  return true;
}

}  // namespace capstan
