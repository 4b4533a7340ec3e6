#include "server/commands/data/keys/key_walk.h"

#include <algorithm>

#include "server/commands/data/keys/pattern_literals.h"

namespace capstan {

Outcome KeyWalk::advance(Call& call, const KeyFilter& filter) {
  const PatternLiterals literals(filter.pattern.value_or("*"));
  uint64_t looked_at = 0;
  while (true) {
    const uint64_t positions = std::min(stride_, kSliceBudget);
    found_.clear();
    const auto request = [&] { return call.eval().databases().read_ahead(call.database, cursor_, positions); };
    if (call.state != nullptr && read_ahead_.must_wait(request)) return Outcome::kFetch;
    call.eval().databases().scan(call.database, cursor_, positions, found_);
    looked_at += positions;
    remaining_ -= std::min<uint64_t>(remaining_, found_.size());
    // Removed keys leave positions behind for a while; the more of them in a row, the longer the next stride.
    stride_ = found_.empty() ? 2 * positions : remaining_;
    std::erase_if(found_, [&](const Scanned& scanned) {
      return !literals.may_match(scanned.key) || !filter.matches(scanned.key, scanned.kind);
    });
    if (cursor_ == 0 || remaining_ == 0) return Outcome::kDone;
    keep_found(call.reply().protocol());
    if (looked_at >= kSliceBudget && call.state != nullptr) return Outcome::kAgain;
  }
}

void KeyWalk::keep_found(resp::Protocol protocol) {
  resp::Writer writer(names_, protocol);
  for (const Scanned& scanned : found_) writer.bulk(scanned.key);
  kept_ += found_.size();
}

void KeyWalk::write_names(resp::Writer& writer) {
  writer.array(kept_ + found_.size());
  writer.raw(names_.view());
  names_.clear();
  for (const Scanned& scanned : found_) writer.bulk(scanned.key);
}

}  // namespace capstan
