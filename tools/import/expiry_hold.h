// Postpones the TTLs that an import writes, and restores them (formats/rdb/postponed_ttl.h). A held time encodes the
// real one, so restoring it needs nothing but the target.
#pragma once

#include "tools/import/write_pipeline.h"

namespace capstan::tools {

// For a caller that keeps writing to the target while its expiry times are restored. Either may be empty.
struct ReleaseHooks {
  // Whether to restore this real time of a key in the selected database, or of one of its fields.
  std::function<bool(std::string_view key, int64_t time_ms)> admits;
  // Runs after each page of keys or fields. It must leave the same database selected.
  std::function<void()> after_page;
};

class ExpiryHold {
 public:
  // For the only import of a target.
  ExpiryHold() = default;
  // For one of several imports. Each source has its own range of held times, unless their names' hashes collide.
  explicit ExpiryHold(std::string_view source);

  int64_t hold_key(int64_t expire_at_ms);
  int64_t hold_field(int64_t expire_at_ms);
  bool holds_fields() const { return holds_fields_; }
  // Whether the results of hold_field() so far compare as the real times do.
  bool keeps_field_order() const { return keeps_field_order_; }
  void lose_field_order() { keeps_field_order_ = false; }
  bool has_in_range(int64_t held_time_ms) const;
  // An earlier process may have held times of this range.
  void assume_held() { holds_keys_ = holds_fields_ = true; }
  // These restore the expiry times in all databases, of this range or of all, and return how many. Both can be
  // repeated.
  uint64_t release(WritePipeline& target, const ReleaseHooks& hooks = {}) const;
  static uint64_t release_all(WritePipeline& target);
  // Restores only the times of these keys of the selected database, and of their fields.
  void release_page(WritePipeline& target, const std::vector<std::string>& keys, const ReleaseHooks& hooks) const;

 private:
  int64_t range_ = 0;
  bool holds_keys_ = false;
  bool holds_fields_ = false;
  bool keeps_field_order_ = true;
};

}  // namespace capstan::tools
