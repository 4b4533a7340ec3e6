// A key's name with its database and hash. It views the name.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/hash.h"
#include "base/ids.h"

namespace capstan {

struct KeyRef {
  KeyRef(Database in, std::string_view key) : database(in), name(key), hash(hash64(key)) {}
  Database database;
  std::string_view name;
  uint64_t hash;  // hash64(name)
};

// Ends an evaluation that has met a key in the middle of a bulk write. The command runs again later.
struct KeyBusy {};

class KeyGuard {
 public:
  // Throws KeyBusy if the key may not be read now.
  virtual void check(const KeyRef& key) = 0;

 protected:
  ~KeyGuard() = default;
};

}  // namespace capstan
