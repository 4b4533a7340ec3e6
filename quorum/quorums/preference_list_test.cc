#include "quorum/quorums/preference_list.h"

#include <boost/test/unit_test.hpp>

#include "base/random.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(preference_list_test)

BOOST_AUTO_TEST_CASE(a_joint_quorum_is_met_exactly_when_it_is_met_in_both_sets) {
  using Part = PreferenceList::Part;
  using Members = std::vector<PreferenceList::Member>;
  Random random(1);
  for (int round = 0; round < 5000; ++round) {
    Members joint{{"0", "east"}};
    Members old_set = joint;
    Members new_set = joint;
    for (uint64_t node = random.below(7); node > 0; --node) {
      PreferenceList::Member member{std::to_string(node), random.chance(0.6) ? "east" : "west"};
      const auto part = static_cast<Part>(random.below(3));
      if (part != Part::kNew) old_set.push_back(member);
      if (part != Part::kOld) new_set.push_back(member);
      joint.emplace_back(member).part = part;
    }
    const Quorum quorum{static_cast<Quorum::Kind>(random.below(6)), static_cast<uint32_t>(1 + random.below(4))};
    const auto met = [&quorum, answers = random.next()](const Members& homes) {
      const PreferenceList list(homes, static_cast<uint32_t>(homes.size()), "0");
      return list.tally(quorum, [&](NodeIndex node) { return (answers >> std::stoi(list.name(node)) & 1) != 0; }).met();
    };
    BOOST_REQUIRE_MESSAGE(met(joint) == (met(old_set) && met(new_set)), "round " << round);
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
