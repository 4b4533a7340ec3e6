// Which clients of a worker may have cached which keys. As in Redis, it does not distinguish databases.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/inlined_vector.h>
#include <absl/functional/function_ref.h>

#include <string>
#include <string_view>

#include "server/shard/change_notices.h"

namespace capstan {

class TrackingTable {
 public:
  struct Holder {
    uint64_t client;
    Readers readers;
  };
  using Predicate = absl::FunctionRef<bool(const Holder&)>;

  size_t keys() const { return entries_.size(); }
  size_t items() const { return items_; }
  size_t memory_bytes() const;

  // Now and then it removes the key's holders that are `gone`, so that a key that never changes does not collect them.
  void add(std::string_view key, Holder holder, Predicate gone);
  void remove_if(std::string_view key, Predicate predicate);
  void remove_if(Predicate predicate);
  // The key to give up when the table is full: never one of the half that was read last. Precondition: keys() > 0.
  const std::string& next_victim();

 private:
  using Holders = absl::InlinedVector<Holder, 1>;  // sorted by client
  struct Entry {
    Holders holders;
    uint64_t last_read = 0;  // a value of reads_
  };
  using Entries = absl::btree_map<std::string, Entry, std::less<>>;  // a hash table would stall the worker as it grows

  void remove_from(Holders& holders, Predicate predicate);
  // Returns the next entry.
  Entries::iterator remove_from(Entries::iterator entry, Predicate predicate);

  Entries entries_;
  uint64_t reads_ = 0;
  size_t name_bytes_ = 0;
  size_t items_ = 0;
  std::string victim_;
};

}  // namespace capstan
