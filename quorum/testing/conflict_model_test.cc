// Properties of conflict resolution as clients see them, over random histories of one key on three replicas. Each
// property comes with the mutants (mutant.h) that must break it.
#include <algorithm>
#include <array>
#include <boost/test/unit_test.hpp>
#include <deque>
#include <set>

#include "base/random.h"
#include "quorum/model/bit_patch.h"
#include "quorum/model/element_value.h"
#include "quorum/model/hyperloglog.h"
#include "quorum/model/mutant.h"
#include "quorum/model/outlived.h"
#include "quorum/model/resolve.h"
#include "quorum/testing/random_replicas.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(conflict_model_test)

namespace {

using namespace random_replicas;

KeyEffect set_effect(std::string_view value) {
  return {.remove = true, .elements = {{.origin = Origin::kSet, .value = value}}};
}

// A plain register in which each weak write takes effect at most once, at any time after it was issued. A value names
// its writes: a SET has its own high bits, an increment its own low bit, and 0 is the missing key.
struct Register {
  static constexpr int kIncrementBits = 50;
  static constexpr int64_t kIncrements = (int64_t{1} << kIncrementBits) - 1;

  int64_t value = 0;
  std::multiset<int64_t> weak_assignments;
  int64_t weak_increments = 0;

  bool can_read(int64_t seen) {
    if ((seen & ~kIncrements) != (value & ~kIncrements) || (value & ~seen) != 0) {
      value = seen & ~kIncrements;
      if (weak_assignments.extract(value).empty()) return false;
    }
    const int64_t added = seen - std::exchange(value, seen);
    return (added & ~std::exchange(weak_increments, weak_increments & ~added)) == 0;
  }
};

void increment(Replicas& replicas, size_t replica, int64_t by, Policy policy) {
  const std::string text = std::to_string(by);
  ElementEffect effect{.origin = Origin::kCounter, .value = text, .additive = true};
  if (const auto chosen = replicas.read(replica, policy))
    effect = {.action = Action::kAdd, .anchor = chosen->dot, .addend = Number::integer(by)};
  replicas.write(replica, {.elements = {effect}});
}

bool strong_history_is_linearizable(Random& random) {
  Replicas replicas(random);
  Register plain;
  const Policy policy = std::array{Policy::kLww, Policy::kLww, Policy::kMax, Policy::kMin}[random.below(4)];
  const double sets = random.unit();
  for (int64_t step = 1; step < Register::kIncrementBits; ++step) {
    const size_t replica = replicas.step();
    if (random.chance(0.35)) {
      const int64_t value = random.chance(sets) ? step << Register::kIncrementBits : 0;
      replicas.write(replica, value == 0 ? KeyEffect{.remove = true} : set_effect(std::to_string(value)));
      if (replica == kLeader) plain.value = value;
      if (replica != kLeader) plain.weak_assignments.insert(value);
      continue;
    }
    const std::optional<Sibling> seen = replicas.strong_read(policy);
    if (!plain.can_read(seen ? std::stoll(seen->value) : 0)) return false;
    if (random.chance(0.5)) continue;
    if (replica != kLeader && random.chance(0.2)) {  // blind: it replaces nothing
      replicas.write(replica,
                     {.elements = {{.value = std::to_string(int64_t{1} << step), .additive = true, .has_over = true}}});
    } else {
      increment(replicas, replica, int64_t{1} << step, policy);
    }
    (replica == kLeader ? plain.value : plain.weak_increments) += int64_t{1} << step;
  }
  return replicas.converge();
}

bool strong_reads_lose_no_increment(Random& random) {
  constexpr int kIncrements = 20;
  Replicas replicas(random);
  for (int i = 0; i < kIncrements; ++i) {
    increment(replicas, replicas.step(), 1, Policy::kLww);
    replicas.strong_read();
  }
  return replicas.converge() && replicas.read(kLeader).value().value == std::to_string(kIncrements);
}

// The value of each SET is its own expiry time.
bool winner_has_its_own_ttl(Random& random) {
  Replicas replicas(random);
  for (int64_t step = 1; step < 20; ++step) {
    const size_t replica = replicas.step();
    const std::optional<Sibling> seen = replicas.read(replica);
    if (seen && std::stoll(seen->value) != replicas.key(replica).expire_at_ms()) return false;
    const int64_t at_ms = random.chance(0.5) ? step : kNeverExpires;
    const std::string value = std::to_string(at_ms);
    std::string time;
    append_time(at_ms, time);
    KeyEffect effect = set_effect(value);
    if (at_ms != kNeverExpires) effect.elements.push_back({.kind = ElementKind::kTtl, .value = time});
    replicas.write(replica, effect);
  }
  return replicas.converge();
}

bool concurrent_pfadds_all_count(Random& random) {
  static const std::string kEmpty = hyperloglog::encode({}, false);
  Replicas replicas(random);
  hyperloglog::Registers expected{};
  for (size_t index = 0; index < 8; ++index) {
    const size_t replica = replicas.step();
    const std::optional<Sibling> seen = replica == kLeader ? replicas.strong_read() : replicas.read(replica);
    std::string value = seen ? seen->value : kEmpty;
    expected[index] = static_cast<uint8_t>(random.between(1, 50));
    const hyperloglog::Patch patch = hyperloglog::dense_patch(value, {index, expected[index]});
    splice(value, patch.offset, patch.bytes);
    const Versions versions = replicas.versions(replica);
    ElementEffect effect{.value = value};
    if (replica != kLeader) {
      effect = {.value = value, .has_over = true, .over = replaced_by_weak_pfadd(versions)};
    } else if (is_simple(versions) && versions[0].dot.log.agreed()) {
      effect = {.action = Action::kSplice, .value = patch.bytes, .anchor = versions[0].dot, .offset = patch.offset};
    }
    replicas.write(replica, {.elements = {effect}});
  }
  hyperloglog::Registers found{};
  return replicas.converge() && hyperloglog::merge(replicas.read(kLeader).value().value, found) && found == expected;
}

std::string with_bit(std::string value, uint64_t offset, bool on) {
  value.resize(std::max<size_t>(value.size(), offset / 8 + 1));
  const int mask = 0x80 >> offset % 8;
  value[offset / 8] = static_cast<char>(on ? value[offset / 8] | mask : value[offset / 8] & ~mask);
  return value;
}

// Returns whether the replica then reads its own write, and no other change.
bool set_bit(Replicas& replicas, size_t replica, uint64_t offset, bool on) {
  const std::optional<Sibling> seen = replica == kLeader ? replicas.strong_read() : replicas.read(replica);
  const std::string value = with_bit(seen ? seen->value : "", offset, on);
  const Versions versions = replicas.versions(replica);
  std::string patch = bit_patch_for({}, {}, offset, on);
  ElementEffect effect{.origin = Origin::kBitmap, .value = patch};
  if (seen && replica == kLeader && is_simple(versions)) {
    effect = {.action = Action::kSplice, .value = {&value[offset / 8], 1}, .anchor = seen->dot, .offset = offset / 8};
  } else if (seen) {
    effect = set_bit_effect(versions, seen->dot, offset, on, patch);
  } else if (replica == kLeader) {
    effect = {.value = value};
  }
  replicas.write(replica, {.elements = {effect}});
  return replicas.read(replica).value().value == value;
}

// Each replica sets and clears bits of its own. All of them also fight over bit 0, which only has to converge.
bool concurrent_setbits_all_survive(Random& random) {
  Replicas replicas(random);
  std::string expected;
  if (random.chance(0.5)) {
    expected = "1.50";
    replicas.write(replicas.step(), set_effect(expected));
    if (!replicas.converge()) return false;
  }
  const uint64_t bits_each = random.chance(0.5) ? 3 : 60;
  for (int step = 0; step < 30; ++step) {
    const size_t replica = replicas.step();
    const uint64_t offset = random.chance(0.2) ? 0 : 1 + random.below(bits_each) * kReplicas + replica;
    const bool on = random.chance(0.6);
    if (!set_bit(replicas, replica, offset, on)) return false;
    expected = with_bit(expected, offset, on);
  }
  return replicas.converge() &&
         with_bit(replicas.read(kLeader).value().value, 0, false) == with_bit(expected, 0, false);
}

// --- deadlines of hash fields

constexpr ElementKind kField = ElementKind::kField;

Versions field_versions(const Replicas& replicas, size_t replica) {
  const KeyState key = replicas.key(replica);
  return key.exists() ? key.find(kField, "f")->versions : Versions();
}

void write_field(Replicas& replicas, size_t replica, ElementEffect effect, std::optional<Hlc> timestamp = {}) {
  effect.kind = kField;
  effect.id = "f";
  replicas.write(replica, {.elements = {effect}}, timestamp);
}

// Each value spells out the deadline that it was written with.
bool value_keeps_its_deadline(Random& random) {
  Replicas replicas(random);
  for (int step = 0; step < 30; ++step) {
    const size_t replica = replicas.step();
    const int64_t at_ms = random.chance(0.3) ? kNeverExpires : random.between(1, 99);
    write_field(replicas, replica, {.value = std::to_string(at_ms), .deadline = {.at_ms = at_ms}});
    if (random.chance(0.1)) write_field(replicas, replica, {.action = Action::kRemove});
    const Versions seen = field_versions(replicas, replicas.step());
    if (!seen.empty() && resolve(Policy::kLww, seen, kField).chosen.value != std::to_string(deadline_of(seen)))
      return false;
  }
  return replicas.converge();
}

bool strong_read_keeps_the_deadline(Random& random) {
  Replicas replicas(random);
  const Policy policy = std::array{Policy::kLww, Policy::kMax, Policy::kMin, Policy::kUnion}[random.below(4)];
  for (int step = 0; step < 30; ++step) {
    const int64_t at_ms = random.chance(0.3) ? kNeverExpires : random.between(1, 99);
    write_field(replicas, replicas.step(), {.value = std::to_string(random.below(5)), .deadline = {.at_ms = at_ms}});
    replicas.step();
    const Versions before = field_versions(replicas, kLeader);
    if (before.empty()) continue;
    const Sibling chosen = resolve(policy, before, kField).chosen;
    if (const auto fix = fix_winner(before, chosen)) write_field(replicas, kLeader, *fix);
    if (deadline_of(field_versions(replicas, kLeader)) != deadline_of(before)) return false;
  }
  return replicas.converge();
}

// A rate limiter on several nodes: HINCRBY, HEXPIRE and HPERSIST, alone and in one record.
bool new_deadlines_keep_increments(Random& random) {
  Replicas replicas(random);
  write_field(replicas, replicas.step(), {.value = "0"});
  if (!replicas.converge()) return false;
  int64_t sum = 0;
  Deadline newest;
  for (int step = 0; step < 30; ++step) {
    const size_t replica = replicas.step();
    ElementEffect effect{.action = Action::kExpire, .anchor = field_versions(replicas, replica)[0].dot};
    if (random.chance(0.6)) {
      effect.action = Action::kAdd;
      effect.addend = Number::integer(step);
      sum += step;
    }
    if (effect.action == Action::kExpire || random.chance(0.5))
      effect.deadline = {Hlc{1 + random.below(20)}, random.chance(0.2) ? kNeverExpires : random.between(1, 99)};
    newest = std::max(newest, effect.deadline);
    write_field(replicas, replica, effect);
  }
  if (!replicas.converge()) return false;
  const Versions versions = field_versions(replicas, kLeader);
  return resolve(Policy::kLww, versions, kField).chosen.value == std::to_string(sum) &&
         deadline_of(versions) == newest.at_ms;
}

// --- writes after the expiry of a concurrent one

struct TimedWrite {
  int64_t now_ms;
  int64_t number;
  bool increments;  // else it assigns
  int64_t at_ms;
};

// One write per replica, each after the one before has expired or while it is alive. Only a first write or one after an
// expiry may be an assignment, and only such a write has a TTL. `expected` is what a single server would be left with.
std::vector<TimedWrite> timed_writes(Random& random, TimedWrite& expected) {
  std::vector<TimedWrite> writes;
  int64_t now_ms = 0;
  for (size_t i = 0; i < kReplicas; ++i) {
    now_ms += random.between(1, 30);
    TimedWrite write{now_ms, int64_t{1} << i, true, kNeverExpires};
    if (i == 0 || has_passed(expected.at_ms, now_ms)) {
      write.increments = random.chance(0.5);
      if (random.chance(0.8)) write.at_ms = now_ms + random.between(1, 30);
      expected = write;
    } else {
      expected.number += write.number;
    }
    writes.push_back(write);
  }
  return writes;
}

bool a_field_begins_anew_after_its_deadline(Random& random) {
  Replicas replicas(random);
  TimedWrite expected{};
  size_t replica = random.below(kReplicas);
  for (const TimedWrite& write : timed_writes(random, expected)) {
    const std::string value = std::to_string(write.number);
    write_field(replicas, ++replica % kReplicas,
                {.value = value, .additive = write.increments, .deadline = {.at_ms = write.at_ms}},
                Hlc::at_ms(write.now_ms));
  }
  if (!replicas.converge()) return false;
  const Versions versions = field_versions(replicas, kLeader);
  const Resolution resolution = resolve(Policy::kManual, versions, kField);
  std::string scratch;
  return !resolution.refused && resolution.chosen.value == std::to_string(expected.number) &&
         value_of(versions, scratch, kField) == resolution.chosen.value && deadline_of(versions) == expected.at_ms;
}

bool a_string_begins_anew_after_its_ttl(Random& random) {
  Replicas replicas(random);
  TimedWrite expected{};
  size_t replica = random.below(kReplicas);
  for (const TimedWrite& write : timed_writes(random, expected)) {
    const std::string value = std::to_string(write.number);
    std::string time;
    append_time(write.at_ms, time);
    const KeyEffect increment{.elements = {{.value = value, .additive = true}}};
    KeyEffect effect = write.increments ? increment : set_effect(value);
    if (write.at_ms != kNeverExpires) effect.elements.push_back({.kind = ElementKind::kTtl, .value = time});
    replicas.write(++replica % kReplicas, effect, Hlc::at_ms(write.now_ms));
  }
  if (!replicas.converge()) return false;
  const KeyState key = replicas.key(kLeader);
  const KeyState live = without_strings(key, outlived_strings(key));
  const Resolution resolution = resolve(Policy::kManual, live.find(kString)->versions, kString);
  return !resolution.refused && resolution.chosen.value == std::to_string(expected.number) &&
         live.expired(1000) == (expected.at_ms != kNeverExpires);
}

// Earlier releases showed an expired SET again after a blind increment, and added later increments to that SET.
bool amended_assignment_is_not_outlived(Random& random) {
  Replicas replicas(random);
  std::string time;
  append_time(10, time);
  KeyEffect set = set_effect("100");
  set.elements.push_back({.kind = ElementKind::kTtl, .value = time});
  replicas.write(kLeader, set, Hlc::at_ms(1));
  replicas.write(1, {.elements = {{.value = "1", .additive = true}}}, Hlc::at_ms(random.between(11, 99)));
  if (!replicas.converge()) return false;
  const int64_t added = random.between(1, 99);
  increment(replicas, random.between(1, 2), added, Policy::kLww);
  if (!replicas.converge()) return false;
  const KeyState key = replicas.key(kLeader);
  const KeyState live = without_strings(key, outlived_strings(key));
  return resolve(Policy::kLww, live.find(kString)->versions, kString).chosen.value == std::to_string(101 + added);
}

// A STRONG read returns the sum of two counters. Then the older one gets a deadline from before the other's creation.
bool a_sum_that_was_read_outlives_earlier_deadlines(Random& random) {
  Replicas replicas(random);
  const ElementEffect counter{.origin = Origin::kCounter, .value = "1", .additive = true};
  const int64_t created_ms = random.between(10, 99);
  write_field(replicas, 1, counter, Hlc::at_ms(1));
  write_field(replicas, kLeader, counter, Hlc::at_ms(created_ms));
  while (field_versions(replicas, kLeader).size() < 2) replicas.step();
  const auto strong_read = [&] {
    const Versions versions = field_versions(replicas, kLeader);
    const Sibling chosen = resolve(Policy::kLww, versions, kField).chosen;
    if (const auto fix = fix_winner(versions, chosen)) write_field(replicas, kLeader, *fix);
  };
  strong_read();
  const Deadline deadline{Hlc::at_ms(2), random.between(3, created_ms - 1)};
  write_field(replicas, 1, {.action = Action::kExpire, .anchor = {LogId{1}, 1}, .deadline = deadline});
  if (!replicas.converge()) return false;
  strong_read();
  const Versions versions = field_versions(replicas, kLeader);
  return versions.size() == 2 && deadline_of(versions) == kNeverExpires;
}

}  // namespace

BOOST_AUTO_TEST_CASE(strong_reads_see_a_plain_register) {
  expect_property(strong_history_is_linearizable, 5 * kSeeds,
                  {Mutant::kStrongReadKeepsLosers, Mutant::kStrongReadLeavesSumUnbound, Mutant::kCounterAddsToWeakSet});
}

BOOST_AUTO_TEST_CASE(counters_survive_strong_reads) { expect_property(strong_reads_lose_no_increment, kSeeds, {}); }

BOOST_AUTO_TEST_CASE(a_set_replaces_the_ttl) {
  expect_property(winner_has_its_own_ttl, kSeeds, {Mutant::kSetKeepsConcurrentTtl});
}

BOOST_AUTO_TEST_CASE(the_value_and_the_deadline_of_a_field_merge_together) {
  expect_property(value_keeps_its_deadline, kSeeds, {Mutant::kLatestDeadlineWins});
  expect_property(strong_read_keeps_the_deadline, kSeeds, {Mutant::kFixDropsDeadline});
}

BOOST_AUTO_TEST_CASE(deadlines_of_fields_lose_no_increment) {
  expect_property(new_deadlines_keep_increments, kSeeds, {Mutant::kLastArrivedDeadline});
  expect_property(a_sum_that_was_read_outlives_earlier_deadlines, kSeeds,
                  {Mutant::kLateDeadline, Mutant::kBoundVersionIsOutlived});
}

BOOST_AUTO_TEST_CASE(an_expired_version_does_not_meet_later_writes) {
  expect_property(a_field_begins_anew_after_its_deadline, kSeeds, {Mutant::kExpiredVersionCompetes});
  expect_property(a_string_begins_anew_after_its_ttl, kSeeds, {Mutant::kExpiredVersionCompetes});
}

BOOST_AUTO_TEST_CASE(increments_that_a_release_added_to_an_expired_string_stay) {
  expect_property(amended_assignment_is_not_outlived, kSeeds, {Mutant::kAmendedStringIsOutlived});
}

BOOST_AUTO_TEST_CASE(hyperloglogs_merge) {
  expect_property(concurrent_pfadds_all_count, kSeeds / 4,
                  {Mutant::kHyperLogLogsCompete, Mutant::kWeakPfaddReplacesAll});
}

BOOST_AUTO_TEST_CASE(bitmaps_merge) {
  expect_property(concurrent_setbits_all_survive, kSeeds, {Mutant::kBitmapsCompete, Mutant::kLastBitPatchWins});
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
