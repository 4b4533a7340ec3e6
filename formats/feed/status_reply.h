// The reply of CHANGEFEED STATUS, and the encoding of a slot table that backups and standbys share with it.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "formats/feed/feed_messages.h"

namespace capstan::backup {

// Until the first split or merge, the number of shards describes the table, and all formats give only that.
inline bool is_resharded(const SlotTable& table) { return table.epoch() != SlotTable::kFirstEpoch; }

void encode_table(const SlotTable& table, Encoder& out);
// Fails the decoder unless the table is valid.
SlotTable decode_table(Decoder& in);

struct StatusReply {
  FeedStatus feed;
  // The rest is sent only once the table is resharded. It is the table of the node that answers.
  std::optional<SlotTable> changed_table = {};
  bool is_retired = false;  // the shard has been merged into another

  SlotTable table() const { return changed_table ? *changed_table : SlotTable::even(feed.shards); }
  void encode(Encoder& out) const;
  static StatusReply decode(Decoder& in);
};

// The reply of CHANGEFEED STATUS with DETAILS.
struct FeedDetails {
  std::vector<std::string> subscribers;
  std::vector<std::string> imports;  // a description of each unfinished one
  std::map<std::string, std::string, std::less<>> cut_over_notes;

  void encode(Encoder& out) const;
  static FeedDetails decode(Decoder& in);
};

}  // namespace capstan::backup
