// Lists the keys that a write set changes, so that DBSIZE, SCAN, RANDOMKEY and FLUSHDB examine only the changes since
// their last call. It is part of the write set, because a transaction with locks may be suspended after every command.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "base/database_map.h"

namespace capstan {

struct DatabaseHistory {
  using KeysByPosition = std::set<std::pair<uint64_t, std::string_view>>;

  // Each changed key, and again for each change since the history began. It only grows. The members below view it.
  std::deque<std::string> names;

  // The first `cleared` names were changed before the database's last clear.
  size_t cleared = 0;

  // The number of keys after the first `counted` names, and which of those exist.
  size_t counted = 0;
  std::optional<uint64_t> count;
  absl::flat_hash_map<std::string_view, bool> exists;

  // The first `ordered` names by scan position. A reader erases those that it finds removed.
  size_t ordered = 0;
  KeysByPosition by_position;
};

struct ChangeHistory {
  std::map<Database, DatabaseHistory> databases;
  size_t listed_keys = 0;  // of the record's keys
};

}  // namespace capstan
