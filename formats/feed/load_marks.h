// Marks in a shard's feed around the time in which a restore, an import or a standby's new copy made its data
// incomplete. Each deletes a script that cannot exist, so readers that do not know them are unaffected.
#pragma once

#include "formats/feed/changes.h"

namespace capstan::backup {

inline constexpr Change kStartOfLoad{Change::Type::kReplace, kScriptDatabase, "start of load"};
inline constexpr Change kEndOfLoad{Change::Type::kReplace, kScriptDatabase, "end of load"};

constexpr bool is_mark(const Change& change, const Change& mark) {
  return change.database == mark.database && change.key == mark.key;
}

// A standby holds all shards before it changes any. So if one caught-up frame of each shard starts no load, all shards'
// feeds begin and end on the same side of every copy.
inline bool starts_a_load(std::string_view transactions) {
  Decoder in(transactions);
  for (Transaction transaction; transaction.decode(in);) {
    Decoder changes(transaction.changes);
    for (Change change; change.decode(changes);) {
      if (is_mark(change, kStartOfLoad)) return true;
    }
  }
  return false;
}

}  // namespace capstan::backup
