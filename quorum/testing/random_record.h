// Random records of all shapes, for tests. Header-only; the generator owns the bytes that its records view.
#pragma once

#include <algorithm>
#include <deque>
#include <limits>
#include <set>
#include <string>

#include "base/random.h"
#include "quorum/model/bit_patch.h"
#include "quorum/model/record.h"

namespace capstan {

class RandomRecords {
 public:
  explicit RandomRecords(uint64_t seed) : random_(seed) {}

  // Valid until the next one.
  Record next() {
    bytes_.clear();
    Record record;
    const LogId log = random_log();
    record.dot = {log, random_.chance(0.2) ? 1 : random_.below(1 << 20) + 1};
    record.hlc = Hlc{random_.next()};
    if (random_.chance(0.5)) {
      record.context.set(log, record.dot.number - 1);
    } else {
      for (uint64_t left = random_.below(5); left > 0; --left) record.context.set(random_log(), random_.below(1000));
    }
    for (Database database = 0; database < kDatabases; ++database) {
      if (random_.chance(0.02)) record.clears.push_back(database);
    }
    if (log.agreed() && random_.chance(0.05)) record.retires = Dot{LogId{random_.below(6) + 1}, random_.below(1000)};
    if (log.agreed() && random_.chance(0.2)) record.evaluated = random_evaluation();
    std::set<std::string_view> names;
    for (uint64_t left = random_.chance(0.1) ? random_.below(40) : random_.below(3); left > 0; --left) {
      const std::string_view name = text(20);
      if (names.insert(name).second) record.keys.push_back(random_key(name, log));
    }
    return record;
  }

  Random& random() { return random_; }

 private:
  LogId random_log() { return LogId{(random_.chance(0.5) ? LogId::kAgreedBit : 0) | (random_.below(6) + 1)}; }
  Dot random_dot() { return {random_log(), random_.below(1000) + 1}; }
  std::string_view text(uint64_t longest) {
    std::string& out = bytes_.emplace_back();
    const uint64_t most = random_.chance(0.05) ? 400 : longest;
    for (uint64_t left = random_.below(most + 1); left > 0; --left) out += static_cast<char>(random_.next());
    return out;
  }

  EarlierEvaluation random_evaluation() {
    EarlierEvaluation evaluated{Hlc{random_.next()}};
    for (uint64_t writer = 1; writer <= 6; ++writer) {
      if (random_.chance(0.3)) evaluated.seen.push_back({LogId{writer}, random_.below(random_.chance(0.5) ? 3 : 1000)});
    }
    return evaluated;
  }

  KeyEffect random_key(std::string_view name, LogId log) {
    KeyEffect key;
    key.database = static_cast<Database>(random_.below(kDatabases));
    key.key = name;
    key.remove = random_.chance(0.4);
    std::set<std::pair<ElementKind, std::string_view>> seen;
    const uint64_t most = random_.chance(0.1) ? 30 : 4;
    for (uint64_t left = random_.below(most) + (key.remove ? 0 : 1); left > 0; --left) {
      const ElementEffect effect = random_element(log);
      if (seen.insert({effect.kind, effect.id}).second) key.elements.push_back(effect);
    }
    return key;
  }

  ElementEffect random_element(LogId log) {
    using Action = ElementEffect::Action;
    ElementEffect effect;
    effect.kind = static_cast<ElementKind>(random_.below(kElementKinds));
    effect.action = static_cast<Action>(random_.below(4));
    if (effect.action == Action::kAdd && !holds_numbers(effect.kind)) effect.action = Action::kPut;
    const bool may_splice = effect.kind == ElementKind::kString && log.agreed();
    if (effect.action == Action::kSplice && !may_splice) effect.action = Action::kPut;
    if (has_id(effect.kind)) effect.id = text(12);
    // No position ends in 0 (position.h).
    while (ordered_by_id(effect.kind) && effect.id.ends_with('\0')) effect.id.remove_suffix(1);
    if (effect.action == Action::kPut) {
      fill_put(effect);
    } else if (effect.action != Action::kRemove) {
      effect.anchor = random_.chance(0.5) ? Dot{log, random_.below(1000) + 1} : random_dot();
      if (effect.action == Action::kAdd) {
        effect.addend = random_.chance(0.5) ? Number::integer(static_cast<int64_t>(random_.next() >> random_.below(64)))
                                            : Number::real(static_cast<long double>(random_.unit()) - 0.5L);
      } else {
        effect.offset = random_.below(100000);
        effect.value = text(40);
      }
    }
    if (effect.amends() && effect.kind == ElementKind::kString && random_.chance(0.3)) {
      effect = {.action = Action::kBits, .value = random_bit_patch(), .anchor = effect.anchor};
    }
    if (effect.action == Action::kAdd && log.agreed() && random_.chance(0.3)) {
      effect = {.action = Action::kAssign, .kind = effect.kind, .id = effect.id, .anchor = effect.anchor};
      effect.value = effect.kind == ElementKind::kScore ? std::string_view("\0\0\0\0\0\0\x08\x40", 8) : text(40);
    }
    if (effect.kind == ElementKind::kField && effect.action != Action::kRemove && random_.chance(0.5))
      add_deadline(effect);
    effect.has_over = random_.chance(0.2);
    if (effect.has_over) effect.over = random_dots();
    if (effect.has_over && random_.chance(0.3)) effect.binds = random_dots();
    return effect;
  }

  void add_deadline(ElementEffect& effect) {
    effect.deadline.at_ms = random_.chance(0.2) ? kNeverExpires : random_.between(0, int64_t{1} << 46);
    if (!effect.amends()) return;
    effect.deadline.changed = Hlc{random_.next() | 1};
    if (random_.chance(0.5)) return;
    effect.action = ElementEffect::Action::kExpire;
    effect.addend = {};
    effect.value = {};
  }

  void fill_put(ElementEffect& effect) {
    if (effect.kind == ElementKind::kTtl || effect.kind == ElementKind::kScore) {
      std::string& out = bytes_.emplace_back();
      const double score = random_.unit() * 1000;
      Encoder(out).u64(effect.kind == ElementKind::kTtl ? random_.next() : std::bit_cast<uint64_t>(score));
      effect.value = out;
    } else if (effect.kind != ElementKind::kMember) {
      effect.value = text(60);
    }
    effect.additive = holds_numbers(effect.kind) && random_.chance(0.2);
    if (random_.chance(0.2)) effect.stamp = Hlc{random_.next()};
    if (effect.additive && random_.chance(0.5)) effect.origin = Origin::kCounter;
    if (effect.additive || effect.kind != ElementKind::kString || random_.chance(0.4)) return;
    effect.origin = random_.chance(0.7) ? Origin::kSet : Origin::kBitmap;
    if (effect.origin == Origin::kBitmap) effect.value = random_bit_patch();
  }

  std::string_view random_bit_patch() { return bytes_.emplace_back(bit_patch_for({}, {}, random_.below(500), true)); }

  std::vector<Dot> random_dots() {
    std::set<Dot> dots;
    for (uint64_t left = random_.below(4); left > 0; --left) dots.insert(random_dot());
    return {dots.begin(), dots.end()};
  }

  Random random_;
  std::deque<std::string> bytes_;
};

}  // namespace capstan
