// Lets a worker abandon work that would have to wait for the disk. Within a ColdReadScope, a read of an entry that is
// not in the page cache throws ColdData instead. The catcher has the read pool fetch the entry, and starts again.
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "lmdb-store/backend/store.h"

namespace capstan::lmdb_store {

// It is no DamagedData, whose handlers mark keys as lost.
struct ColdData {
  Table table;
  // The entry that was needed, and others that the work will probably need. Empty if the thrower lacks rows instead,
  // and has listed them for the catcher.
  std::vector<std::string> keys;
};

// Belongs to a thread. Scopes nest, and the innermost one counts.
class ColdReadScope {
 public:
  explicit ColdReadScope(const Store* store) : outer_(std::exchange(current_, store)) {}
  ColdReadScope(const ColdReadScope&) = delete;
  ColdReadScope& operator=(const ColdReadScope&) = delete;
  ~ColdReadScope() { current_ = outer_; }

  static bool is_open() { return current_ != nullptr; }
  static bool covers(const Store& store) { return current_ == &store; }

 private:
  static inline constinit thread_local const Store* current_ = nullptr;

  const Store* const outer_;
};

// Makes reads wait for the disk again, for work that changes lasting state and so must not be abandoned.
class BlockingReads : ColdReadScope {
 public:
  BlockingReads() : ColdReadScope(nullptr) {}
};

// Call it before view.get().
inline void throw_if_cold(const Store& store, ReadView& view, Table table, std::string_view key) {
  if (ColdReadScope::covers(store) && !view.is_cached(table, key)) throw ColdData{table, {std::string(key)}};
}

}  // namespace capstan::lmdb_store
