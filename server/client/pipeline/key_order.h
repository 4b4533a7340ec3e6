// For the order `key`: finds the earlier requests of the other kind, STRONG or weak, that a request must follow
// (RequestStep::follows_until). It knows keys by their hash, because a false match only costs a wait. It records
// them only while the connection uses both kinds. Belongs to the connection.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <array>
#include <span>
#include <vector>

#include "server/client/pipeline/order_rule.h"
#include "server/table/command.h"

namespace capstan {

class KeyOrder {
 public:
  using Step = RequestStep;

  // Starts to describe the request for `place`. The requests before `first_place` have been answered.
  void begin(const Step& step, uint64_t place, uint64_t first_place);
  // Call it for each command of the request.
  void add_command(const CommandSpec& spec, std::span<const std::string_view> words);
  uint64_t follows_until() const;
  // The request that was described last has got its place.
  void record(const Step& step);

  void free_memory();
  size_t memory_bytes() const {
    return uses_.capacity() * sizeof(*uses_.begin()) + keys_.capacity() * sizeof(NamedKey);
  }

 private:
  // Each is one above the place of the last such request, or 0.
  struct Ends {
    uint64_t of_writes = 0;
    uint64_t of_all = 0;
  };
  using EndsByKind = std::array<Ends, 2>;  // weak, then STRONG
  struct NamedKey {
    uint64_t hash;
    bool writes;
  };

  void forget_answered();

  absl::flat_hash_map<uint64_t, EndsByKind> uses_;
  size_t uses_after_forgetting_ = 0;
  EndsByKind all_;
  EndsByKind unrecorded_;  // these count as uses of every key

  // --- the request that is being described
  uint64_t place_ = 0;
  uint64_t first_place_ = 0;
  bool is_strong_ = false;
  bool has_effect_ = false;
  bool names_all_keys_ = false;
  bool has_keys_ = false;
  bool needs_keys_ = false;
  std::vector<NamedKey> keys_;
};

}  // namespace capstan
