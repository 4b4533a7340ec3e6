// All edits at one address and below it (elements.h), in memory and in the order of their ids. A reader that descends
// into a value narrows the list step by step, which is much cheaper than looking up each child's address.
#pragma once

#include <algorithm>
#include <span>

#include "base/bytes.h"
#include "formats/json/element_source.h"
#include "formats/json/limits.h"

namespace capstan::json {

using Edits = std::span<const Stored* const>;

class EditList {
 public:
  // The edits are unknown.
  EditList() = default;
  // The ids have a common prefix of `prefix_bytes`.
  EditList(Edits edits, size_t prefix_bytes)
      : first_(edits.data()),
        size_(static_cast<uint32_t>(edits.size())),
        prefix_bytes_(static_cast<uint32_t>(prefix_bytes)) {}

  bool is_known() const { return prefix_bytes_ != 0; }
  Edits edits() const { return {first_, size_}; }
  size_t prefix_bytes() const { return prefix_bytes_; }

  // Returns the edits whose ids continue with these bytes.
  EditList narrow(std::string_view step) const {
    const Edits all = edits();
    const auto is_before = [&](const Stored* edit) { return step_of(edit, step.size()) < step; };
    return starting_with({std::ranges::partition_point(all, is_before), all.end()}, step);
  }

  // Removes the edits of the first child, and returns its name or slot. Precondition: there is an edit, and the ids
  // continue with a name or slot and then `fingerprint_bytes`.
  std::string_view take_child(size_t fingerprint_bytes) {
    const std::string_view rest = (*first_)->id.substr(prefix_bytes_);
    Decoder in(rest);
    const std::string_view key = in.bytes();
    in.raw(fingerprint_bytes);
    if (!in.ok()) reject(kDamagedText);
    const uint32_t taken = starting_with(edits(), rest.substr(0, rest.size() - in.remaining())).size_;
    first_ += taken;
    size_ -= taken;
    return key;
  }

 private:
  std::string_view step_of(const Stored* edit, size_t bytes) const { return edit->id.substr(prefix_bytes_, bytes); }

  // Most values have few edits, so the search for the last one begins at the front.
  EditList starting_with(Edits rest, std::string_view step) const {
    const auto has_step = [&](const Stored* edit) { return step_of(edit, step.size()) == step; };
    size_t count = 0, bound = 0;
    for (; bound < rest.size() && has_step(rest[bound]); bound = 2 * bound + 1) count = bound + 1;
    const Edits unknown = rest.subspan(count, std::min(bound, rest.size()) - count);
    count += static_cast<size_t>(std::ranges::partition_point(unknown, has_step) - unknown.begin());
    return {rest.first(count), prefix_bytes_ + step.size()};
  }

  const Stored* const* first_ = nullptr;
  uint32_t size_ = 0;
  uint32_t prefix_bytes_ = 0;
};

}  // namespace capstan::json
