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

  size_t keys() const { return holders_.size(); }
  size_t items() const { return items_; }

  // Now and then it removes the key's holders that are `gone`, so that a key that never changes does not collect them.
  void add(std::string_view key, Holder holder, Predicate gone);
  void remove_if(std::string_view key, Predicate predicate);
  void remove_if(Predicate predicate);
  // The key to give up when the table is full; successive calls cycle through the keys. Precondition: keys() > 0.
  const std::string& next_victim();

 private:
  using Holders = absl::InlinedVector<Holder, 1>;  // sorted by client

  void remove_from(Holders& holders, Predicate predicate);

  absl::btree_map<std::string, Holders, std::less<>> holders_;  // a hash table would stall the worker as it grows
  size_t items_ = 0;
  std::string victim_;
};

}  // namespace capstan
