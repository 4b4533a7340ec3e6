// Takes apart replies that have arrived whole. The results point into the given bytes.
#pragma once

#include <vector>

#include "resp/reply.h"

namespace capstan::resp {

// Incomplete or malformed bytes yield an error reply that covers all of them.
inline Reply first_reply(std::string_view bytes) {
  Reply reply;
  if (ReplyParser().next(bytes, reply) == ReplyParser::Outcome::kReply) return reply;
  return {'-', false, "ERR malformed reply", bytes};
}

inline std::vector<Reply> array_items(const Reply& array) {
  std::vector<Reply> items;
  std::string_view rest = array.bytes.substr(array.bytes.find('\n') + 1);
  while (!rest.empty()) rest.remove_prefix(items.emplace_back(first_reply(rest)).bytes.size());
  return items;
}

}  // namespace capstan::resp
