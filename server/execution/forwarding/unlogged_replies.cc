#include "server/execution/forwarding/unlogged_replies.h"

#include <algorithm>
#include <utility>

namespace capstan {

bool ChangedKeyHashes::has_any(std::span<const uint64_t> keys) const {
  return has_all || std::ranges::any_of(keys, [this](uint64_t key) { return std::ranges::binary_search(sorted, key); });
}

// ---- adding and removing

std::string& UnloggedReplies::add_short(uint64_t call, uint64_t number) {
  constexpr size_t kMaxShortBytes = 256 << 10;
  // After a broken link, reads run again. Their first replies must not replace the new ones.
  while (!recent_.empty() && recent_.back().number >= number) erase(recent_.back().call);
  while (recent_.empty() && !earlier_.empty() && earlier_.rbegin()->second.number >= number)
    erase(earlier_.rbegin()->first);
  if (newer_.size() > kMaxShortBytes) {
    if (!older_.empty()) drop_all_keys(last_older_);
    older_ = std::exchange(newer_, {});
    last_older_ = last_newer_;
  }
  last_newer_ = call;
  return newer_;
}

void UnloggedReplies::add_large(LargeReply reply) {
  large_bytes_ += reply.receipt.size();
  recent_.push_back(std::move(reply));
}

void UnloggedReplies::add_dropped(uint64_t call, std::span<const uint64_t> keys) {
  constexpr size_t kMaxDroppedKeys = 1024;
  if (has_dropped_all_keys_ || dropped_keys_.size() + keys.size() > kMaxDroppedKeys) return drop_all_keys(call);
  dropped_keys_.insert(keys.begin(), keys.end());
  last_dropped_ = std::max(last_dropped_, call);
}

void UnloggedReplies::drop_all_keys(uint64_t call) {
  dropped_keys_.clear();
  has_dropped_all_keys_ = true;
  last_dropped_ = std::max(last_dropped_, call);
}

void UnloggedReplies::erase_oldest(absl::FunctionRef<bool(const LargeReply&)> goes) {
  while (!earlier_.empty() && goes(earlier_.begin()->second)) erase(earlier_.begin()->first);
  if (!earlier_.empty()) return;
  auto end = recent_.begin();
  for (; end != recent_.end() && goes(*end); ++end) large_bytes_ -= end->receipt.size();
  recent_.erase(recent_.begin(), end);
}

// The reply may have gone already.
void UnloggedReplies::erase(uint64_t call) {
  if (const auto found = earlier_.find(call); found != earlier_.end()) {
    for (const uint64_t key : found->second.keys) earlier_keys_.erase({key, call});
    large_bytes_ -= found->second.receipt.size();
    earlier_.erase(found);
    return;
  }
  const auto found = std::ranges::lower_bound(recent_, call, {}, &LargeReply::call);
  if (found == recent_.end() || found->call != call) return;
  large_bytes_ -= found->receipt.size();
  recent_.erase(found);
}

void UnloggedReplies::drop_before(uint64_t position) {
  erase_oldest([&](const LargeReply& reply) {
    if (reply.position < position) add_dropped(reply.call, reply.keys);
    return reply.position < position;
  });
  recent_.shrink_to_fit();
}

void UnloggedReplies::note_delivered(uint64_t call) {
  erase_oldest([call](const LargeReply& reply) { return reply.call <= call; });
  if (last_dropped_ == 0 || last_dropped_ > call) return;
  dropped_keys_.clear();
  has_dropped_all_keys_ = false;
  last_dropped_ = 0;
}

// ---- writes

std::vector<const UnloggedReplies::LargeReply*> UnloggedReplies::earlier_for(const ChangedKeyHashes& changed) const {
  std::vector<const LargeReply*> found;
  if (changed.has_all) {
    for (const auto& [call, reply] : earlier_) found.push_back(&reply);
    return found;
  }
  for (const uint64_t key : changed.sorted) {
    for (auto at = earlier_keys_.lower_bound({key, 0}); at != earlier_keys_.end() && at->first == key; ++at)
      found.push_back(&earlier_.at(at->second));
  }
  std::ranges::sort(found);
  found.erase(std::unique(found.begin(), found.end()), found.end());
  return found;
}

bool UnloggedReplies::can_protect(const ChangedKeyHashes& changed) const {
  const auto was_dropped = [this](uint64_t key) { return has_dropped_all_keys_ || dropped_keys_.contains(key); };
  if (last_dropped_ != 0 && (changed.has_all || std::ranges::any_of(changed.sorted, was_dropped))) return false;
  if (large_bytes_ <= kMaxCarriedBytes) return true;
  size_t bytes = 0;
  for (const LargeReply* const reply : earlier_for(changed)) bytes += reply->receipt.size();
  for (const LargeReply& reply : recent_) bytes += changed.has_any(reply.keys) ? reply.receipt.size() : 0;
  return bytes <= kMaxCarriedBytes;
}

void UnloggedReplies::append_to(std::string& out, absl::FunctionRef<const ChangedKeyHashes&()> get_changed,
                                absl::FunctionRef<bool(size_t)> affords) {
  out.append(older_).append(newer_);
  appended_.clear();
  if (recent_.empty() && earlier_.empty()) return;
  const ChangedKeyHashes& changed = get_changed();
  const auto append = [&](const LargeReply& reply) {
    out += reply.receipt;
    appended_.push_back(reply.call);
  };
  // The newest answers are the least likely to have arrived.
  for (auto each = recent_.rbegin(); each != recent_.rend(); ++each) {
    if (changed.has_any(each->keys) || affords(each->receipt.size())) append(*each);
  }
  for (const LargeReply* const reply : earlier_for(changed)) append(*reply);
}

// A large reply that the record did not carry stays, because a later write may name its key.
void UnloggedReplies::forget_appended() {
  older_.clear();
  newer_.clear();
  forget_appended_large();
  if (recent_.size() <= kRecentReplies) return;
  const auto end = recent_.end() - kRecentReplies;
  for (auto each = recent_.begin(); each != end; ++each) {
    const uint64_t call = each->call;
    for (const uint64_t key : each->keys) earlier_keys_.emplace(key, call);
    earlier_.emplace_hint(earlier_.end(), call, std::move(*each));
  }
  recent_.erase(recent_.begin(), end);
}

void UnloggedReplies::forget_appended_large() {
  for (const uint64_t call : appended_) erase(call);
  appended_.clear();
}

void UnloggedReplies::clear() {
  older_.clear();
  newer_.clear();
  note_delivered(UINT64_MAX);
}

size_t UnloggedReplies::memory_bytes() const {
  return older_.size() + newer_.size() + large_bytes_ + (recent_.size() + earlier_.size()) * sizeof(LargeReply) +
         (2 * earlier_keys_.size() + dropped_keys_.capacity()) * sizeof(uint64_t);
}

}  // namespace capstan
