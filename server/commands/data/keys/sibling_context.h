// The token that SIBLINGS returns and RESOLVE takes.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "cluster/map/slot_table.h"
#include "quorum/model/version.h"

namespace capstan {

struct SiblingContext {
  ElementKind kind = ElementKind::kString;  // a string, a hash field or a score
  // Covers the versions that the client saw, and their amendments. Any other version that it covers had already been
  // overwritten, because replicas apply each log in order.
  Clock clock;
  SlotTable::Epoch table_epoch = SlotTable::kFirstEpoch;

  // A key that has moved to another shard has other dots, so no replica there will ever cover the clock.
  bool may_have_moved(SlotTable::Epoch present) const { return table_epoch < present; }
  void add(const Versions& versions);
  // False also for a version that was incremented or appended to since.
  bool covers(const Version& version) const;

  // The text has a checksum over the key and the field, so it is not accepted for any other.
  std::string encode(std::string_view key, std::string_view field) const;
  static std::optional<SiblingContext> decode(std::string_view text, std::string_view key, std::string_view field);
};

}  // namespace capstan
