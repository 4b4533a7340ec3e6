// Joins the replies of the parts into which Router has divided a command (command.h, Join). Pure.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "cluster/map/slot_table.h"
#include "resp/output_buffer.h"
#include "server/memory/request_memory.h"
#include "server/table/command.h"

namespace capstan {

// Takes SCAN's reply from the shard that owns `slots`. If that shard is finished, the cursor at which the following
// slots begin replaces its cursor 0. Other replies are left alone.
std::string continue_cursor(SlotRange slots, std::string_view reply);
// The slot at which a SCAN goes on; nullopt if the cursor is invalid.
std::optional<Slot> slot_of_cursor(std::string_view cursor);

// Collects the parts' replies in any order. If a part replied an error, the first such part's is the reply.
class Gather {
 public:
  // random: for Join::kPick.
  Gather(Join join, size_t parts, uint64_t random) : join_(join), random_(random), waiting_(parts), replies_(parts) {}

  // For kArray: which keys the part has.
  void set_keys(uint32_t part, std::vector<uint32_t> keys) { replies_[part].keys = std::move(keys); }
  // For kCursor: the slots of the one shard that was asked.
  void set_cursor(SlotRange slots) {
    scanned_ = slots;
  }  // If the parts' replies together are too large for these rules, they are dropped, and the reply is an error. Only
     // for
  // a command without an effect.
  void limit_memory(const MemoryRules& rules, size_t client_limit_bytes) {
    rules_ = &rules;
    client_limit_bytes_ = client_limit_bytes;
  }
  bool is_too_large() const { return !refusal_.empty(); }

  // weight: for kPick. True when this was the last one.
  bool add(uint32_t part, std::string_view reply, uint64_t weight);
  // Precondition: complete.
  void write(resp::OutputBuffer& out) const;

 private:
  struct PartReply {
    std::string bytes;
    uint64_t weight = 0;
    std::vector<uint32_t> keys;
  };
  void check_size();
  void write_sum(resp::OutputBuffer& out) const;
  void write_and(resp::OutputBuffer& out) const;
  void write_array(resp::OutputBuffer& out) const;
  void write_concat(resp::OutputBuffer& out) const;
  void write_pick(resp::OutputBuffer& out) const;

  Join join_;
  uint64_t random_;
  SlotRange scanned_;
  size_t waiting_;
  std::vector<PartReply> replies_;
  const MemoryRules* rules_ = nullptr;
  size_t client_limit_bytes_ = 0;
  uint64_t bytes_ = 0;
  std::string refusal_;
};

}  // namespace capstan
