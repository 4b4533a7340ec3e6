#include "server/feed/change_watch.h"

#include <algorithm>
#include <random>

namespace capstan::backup {
namespace {

// SWAPDB changes a key in the database of functions.
bool touches_exported_data(const Record& record) {
  const auto is_exported = [](Database database) {
    return database < kUserDatabases || database == kFunctionDatabase || database == kBulkDatabase;
  };
  return std::ranges::any_of(record.clears, is_exported) ||
         std::ranges::any_of(record.keys, is_exported, &KeyEffect::database);
}

}  // namespace

// It is random, so that it also differs between replicas and between starts.
uint64_t ChangeWatch::version() {
  if (version_ == 0) {
    std::random_device random;
    version_ = std::uniform_int_distribution<uint64_t>(1)(random);
  }
  return version_;
}

void ChangeWatch::note_change() {
  version_ = 0;
  invisible_.clear();
}

// The log may refuse a proposal, and then gives its dot to the next one.
void ChangeWatch::note_proposed(const Record& record, bool is_visible) {
  if (!touches_exported_data(record)) return;
  if (is_visible) return note_change();
  if (invisible_.empty() || invisible_.back() != record.dot) invisible_.push_back(record.dot);
}

void ChangeWatch::note_applied(const Record& record) {
  if (std::erase(invisible_, record.dot) == 0 && touches_exported_data(record)) note_change();
}

}  // namespace capstan::backup
