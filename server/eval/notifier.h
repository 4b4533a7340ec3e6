// Adds keyspace notifications to a write set, for the event classes that have subscribers.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "server/eval/conflict_resolver.h"
#include "server/eval/database_numbers.h"
#include "server/eval/key_ref.h"
#include "server/eval/write_set.h"

namespace capstan {

class Notifier {
 public:
  Notifier(WriteSet& writes, const ConflictResolver& conflicts, DatabaseNumbers& numbers)
      : writes_(writes), conflicts_(conflicts), numbers_(numbers) {}

  // `event` must be a literal. Commands need not report "expired" and "new", which the write operations add.
  void notify(EventClass event_class, std::string_view event, const KeyRef& key) {
    if (wants(event_class)) add(event_class, event, key);
  }
  bool wants(EventClass event_class) const { return (static_cast<uint32_t>(event_class) & classes_) != 0; }

  // The wanted event classes, as bits.
  uint32_t classes() const { return classes_; }
  void set_classes(uint32_t classes) { classes_ = classes; }

 private:
  [[gnu::noinline]] void add(EventClass event_class, std::string_view event, const KeyRef& key) {
    if (key.database >= kUserDatabases || conflicts_.refused()) return;
    writes_.events.push_back({event_class, numbers_.current().selected(key.database), event, std::string(key.name)});
  }

  WriteSet& writes_;
  const ConflictResolver& conflicts_;
  DatabaseNumbers& numbers_;
  uint32_t classes_ = 0;
};

}  // namespace capstan
