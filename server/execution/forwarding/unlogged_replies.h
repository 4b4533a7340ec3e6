// The replies of one connection's calls at one shard that have no receipt in the log yet, and may not have reached the
// calling node (docs/internals/model.md, "Lost calls"). Calls are named by their ids, which rise. A pure value.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>
#include <absl/container/flat_hash_set.h>
#include <absl/container/inlined_vector.h>
#include <absl/functional/function_ref.h>

#include <span>
#include <string>
#include <vector>

namespace capstan {

using KeyHashes = absl::InlinedVector<uint64_t, 2>;

// The keys whose values a write may change.
struct ChangedKeyHashes {
  KeyHashes sorted;
  bool has_all = false;

  bool has_any(std::span<const uint64_t> keys) const;
};

class UnloggedReplies {
 public:
  struct LargeReply {
    uint64_t call = 0;
    uint64_t number = 0;  // of its ticket
    KeyHashes keys = {};
    std::string receipt = {};
    uint64_t position = 0;  // among the bytes of the worker's large replies
  };

  // Returns the buffer to which the call's short receipt is appended. Every reply has one.
  std::string& add_short(uint64_t call, uint64_t number);
  void add_large(LargeReply reply);
  // The call's reply is too large for a receipt.
  void add_dropped(uint64_t call, std::span<const uint64_t> keys);
  // Frees the large replies from before that position. Their keys are remembered.
  void drop_before(uint64_t position);
  // The calling node has the replies up to this call.
  void note_delivered(uint64_t call);
  void clear();

  // Appends the receipts for a write's record: all short ones, the large ones for the changed keys, and the recent ones
  // that `affords` accepts by their size.
  void append_to(std::string& out, absl::FunctionRef<const ChangedKeyHashes&()> get_changed,
                 absl::FunctionRef<bool(size_t)> affords);
  // The record of the last append_to() was proposed.
  void forget_appended();
  // The same for a record that may still fail, after which a later one needs the short receipts.
  void forget_appended_large();

  // False if can_protect() is true for any write.
  bool has_unprotected() const { return last_dropped_ != 0 || large_bytes_ > kMaxCarriedBytes; }
  // Whether a record can carry all the replies that such a write destroys.
  bool can_protect(const ChangedKeyHashes& changed) const;
  // Whether it is worth asking the calling node which replies it has.
  bool needs_confirmation() const {
    return has_unprotected() || recent_.size() + earlier_.size() >= kRecentReplies / 2;
  }
  bool empty() const { return newer_.empty() && recent_.empty() && earlier_.empty() && last_dropped_ == 0; }
  size_t memory_bytes() const;

 private:
  static constexpr size_t kMaxCarriedBytes = 4 << 20;  // of large replies, by one record
  static constexpr size_t kRecentReplies = 64;

  std::vector<const LargeReply*> earlier_for(const ChangedKeyHashes& changed) const;
  void erase(uint64_t call);
  void erase_oldest(absl::FunctionRef<bool(const LargeReply&)> goes);
  void drop_all_keys(uint64_t call);

  // Short receipts. When `newer_` is full, it replaces `older_`.
  std::string older_;
  std::string newer_;
  uint64_t last_older_ = 0;
  uint64_t last_newer_ = 0;

  // Large replies in the order of their calls. Each write visits the recent ones, and looks up the earlier ones.
  std::vector<LargeReply> recent_;
  absl::btree_map<uint64_t, LargeReply> earlier_;                // by call
  absl::btree_set<std::pair<uint64_t, uint64_t>> earlier_keys_;  // key and call
  size_t large_bytes_ = 0;
  std::vector<uint64_t> appended_;  // calls

  // Of the replies that no record can carry.
  absl::flat_hash_set<uint64_t> dropped_keys_;
  bool has_dropped_all_keys_ = false;
  uint64_t last_dropped_ = 0;  // 0: there is none
};

}  // namespace capstan
