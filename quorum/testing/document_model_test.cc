// How the elements of JSON documents and Bloom filters merge.
#include "base/number_text.h"
#include "quorum/model/json_elements.h"
#include "quorum/testing/random_replicas.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(document_model_test)

namespace {

using namespace random_replicas;

constexpr ElementKind kJson = ElementKind::kJson;
constexpr ElementKind kBloom = ElementKind::kBloom;

Policy any_policy(Random& random) {
  constexpr Policy kPolicies[] = {Policy::kLww, Policy::kMin, Policy::kUnion, Policy::kConcat, Policy::kManual};
  return kPolicies[random.below(std::size(kPolicies))];
}

Resolution read(const Replicas& replicas, size_t replica, ElementKind kind, std::string_view id, Policy policy) {
  const KeyState key = replicas.key(replica);
  const ElementState* const element = key.find(kind, id);
  return element != nullptr ? resolve(policy, element->versions, kind) : Resolution();
}

// Halves add up exactly in any order.
bool increments_add_up_and_keep_their_type(Random& random) {
  Replicas replicas(random);
  replicas.write(kLeader, {.elements = {{.kind = kJson, .id = "n", .value = "1"}}});
  if (!replicas.converge()) return false;
  double sum = 1;
  bool is_float = false;
  for (int step = 0; step < 8; ++step) {
    const size_t replica = replicas.step();
    const int64_t count = static_cast<int64_t>(random.below(9)) - 4;
    const Number addend = random.chance(0.15) ? Number::real(count * 0.5L) : Number::integer(count);
    const Dot anchor = read(replicas, replica, kJson, "n", Policy::kLww).chosen.dot;
    replicas.write(
        replica,
        {.elements = {{.action = Action::kAdd, .kind = kJson, .id = "n", .anchor = anchor, .addend = addend}}});
    sum += static_cast<double>(addend.as_real());
    is_float |= addend.is_real();
  }
  std::string expected;
  is_float ? append_json_number(expected, sum) : append_integer(expected, static_cast<int64_t>(sum));
  return replicas.converge() && read(replicas, 1, kJson, "n", any_policy(random)).chosen.value == expected;
}

// Each step adds a member at the next position, and overwrites a shared one.
bool only_members_conflict_and_they_stay_json(Random& random) {
  Replicas replicas(random);
  const Policy policy = any_policy(random);
  std::string highest;
  for (int step = 0; step < 8; ++step) {
    const size_t replica = replicas.step();
    const std::string next = read(replicas, replica, kJson, kJsonNextId, policy).chosen.value + kJsonInternalByte;
    const std::string value = '[' + std::to_string(step) + ",0]";
    replicas.write(replica, {.elements = {{.kind = kJson, .id = kJsonNextId, .value = next},
                                          {.kind = kJson, .id = "shared", .value = value}}});
    highest = std::max(highest, next);
  }
  if (!replicas.converge()) return false;
  const Resolution next = read(replicas, 1, kJson, kJsonNextId, policy);
  return !next.refused && next.chosen.value == highest &&
         read(replicas, 1, kJson, "shared", policy).chosen.value.size() == 5;
}

bool no_bit_of_a_filter_is_lost(Random& random) {
  Replicas replicas(random);
  const Policy policy = any_policy(random);
  std::string all(16, '\0');
  for (int step = 0; step < 12; ++step) {
    const size_t replica = replicas.step();
    std::string block = read(replicas, replica, kBloom, "b", policy).chosen.value;
    block.resize(all.size());
    const uint64_t bit = random.below(8 * all.size());
    for (std::string* const bits : {&block, &all}) (*bits)[bit / 8] |= static_cast<char>(1 << bit % 8);
    replicas.write(replica, {.elements = {{.kind = kBloom, .id = "b", .value = block}}});
  }
  if (!replicas.converge()) return false;
  const Resolution merged = read(replicas, 1, kBloom, "b", policy);
  return !merged.refused && merged.all_equal && merged.chosen.value == all;
}

}  // namespace

BOOST_AUTO_TEST_CASE(json_numbers_are_counters) {
  expect_property(increments_add_up_and_keep_their_type, kSeeds, {Mutant::kJsonSumLosesItsType});
}

BOOST_AUTO_TEST_CASE(the_structure_of_a_document_never_conflicts) {
  expect_property(only_members_conflict_and_they_stay_json, kSeeds, {Mutant::kJsonPositionsConflict});
}

BOOST_AUTO_TEST_CASE(bloom_filters_merge) {
  expect_property(no_bit_of_a_filter_is_lost, kSeeds, {Mutant::kBloomBlocksCompete});
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
