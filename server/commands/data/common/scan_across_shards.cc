#include "server/commands/data/common/scan_across_shards.h"

#include "resp/reply_items.h"
#include "server/commands/data/common/scan_options.h"
#include "server/table/gather.h"

namespace capstan {

ScanAcrossShards::ScanAcrossShards(Router::Words words)
    : words_(words.begin(), words.end()),
      own_words_(words.size()),
      wanted_(parse_scan_options(words.subspan(2)).count) {}

// After an error of a later shard, the keys so far are the reply, and the client's next call meets the error.
bool ScanAcrossShards::add(SlotRange slots, std::string_view reply) {
  if (reply.starts_with('-')) {
    if (found_ == 0) error_ = reply;
    return false;
  }
  const std::string continued = continue_cursor(slots, reply);
  const std::vector<resp::Reply> parts = resp::array_items(resp::first_reply(continued));
  for (const resp::Reply& key : resp::array_items(parts[1])) {
    keys_.append("$" + std::to_string(key.text.size()) + "\r\n").append(key.text).append("\r\n");
    ++found_;
  }
  words_[1] = parts[0].text;
  const bool shard_has_ended = continued.size() != reply.size();
  if (!shard_has_ended || found_ >= wanted_) return false;
  words_.resize(own_words_);
  words_.insert(words_.end(), {"count", std::to_string(wanted_ - found_)});
  return true;
}

std::string ScanAcrossShards::reply() const {
  if (!error_.empty()) return error_;
  const std::string& cursor = words_[1];
  return "*2\r\n$" + std::to_string(cursor.size()) + "\r\n" + cursor + "\r\n*" + std::to_string(found_) + "\r\n" +
         keys_;
}

}  // namespace capstan
