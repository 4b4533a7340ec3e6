#include "server/eval/collection_operations.h"

#include <boost/test/unit_test.hpp>
#include <set>
#include <string>

#include "server/eval/evaluation_testing.h"

namespace capstan {

BOOST_FIXTURE_TEST_SUITE(collection_operations_test, EvaluationFixture)

namespace {

const KeyRef kKey(0, "key");
constexpr ElementKind kHash = ElementKind::kField;

}  // namespace

BOOST_AUTO_TEST_CASE(put_counts_distinct_ids_and_the_last_removal_ends_the_key) {
  CollectionOperations& collections = evaluation().collections();
  const Element fields[] = {{"a", "1"}, {"b", "2"}, {"a", "3"}};
  begin();
  BOOST_TEST(collections.put(kKey, kHash, fields) == 2);
  BOOST_TEST((collections.find(kKey, ElementKind::kMember).lookup == Lookup::kWrongType));
  BOOST_TEST((collections.element(kKey, "a") == "3"));
  BOOST_TEST(!collections.remove(kKey, kHash, {&fields[0].id, 1}));
  BOOST_TEST(collections.remove(kKey, kHash, {&fields[1].id, 1}));
  BOOST_TEST(!evaluation().keys().exists(kKey));
}

BOOST_AUTO_TEST_CASE(replacing_the_only_element_keeps_the_ttl) {
  const Element field{"a", "1"};
  begin();
  evaluation().collections().put(kKey, kHash, {&field, 1});
  evaluation().keys().set_expiry(kKey, 1000);
  commit();
  evaluation().collections().replace(kKey, kHash, "a", {"b", "2"});
  commit();
  BOOST_TEST(evaluation().collections().at(kKey, 0).id == "b");
  BOOST_TEST(evaluation().keys().expire_at_ms(kKey) == 1000);
}

BOOST_AUTO_TEST_CASE(peek_does_not_choose_among_siblings) {
  apply_concurrent(kKey, {.kind = kHash, .id = "a", .value = "old"}, Hlc{1});
  apply_concurrent(kKey, {.kind = kHash, .id = "a", .value = "new"}, Hlc{2});
  begin();
  const ElementPeek peeked = evaluation().collections().peek(kKey, "a");
  BOOST_TEST((peeked.exists && !peeked.value && !evaluation().conflicts().has_outcome()));
  BOOST_TEST((evaluation().collections().element(kKey, "a") == "new"));
  BOOST_TEST(evaluation().conflicts().has_outcome());
}

BOOST_AUTO_TEST_CASE(hash_ranges_partition_the_elements) {
  begin();
  for (int i = 0; i < 300; ++i) {
    const Element field{evaluation().keep(std::to_string(i)), "value"};
    evaluation().collections().put(kKey, kHash, {&field, 1});
  }
  commit();
  std::multiset<std::string> ids;
  const auto collect = [&](const Element& element) { ids.emplace(element.id); };
  evaluation().collections().for_each_hashed(kKey, 0, UINT64_MAX / 2, collect);
  BOOST_TEST((!ids.empty() && ids.size() < 300));
  evaluation().collections().for_each_hashed(kKey, UINT64_MAX / 2 + 1, UINT64_MAX, collect);
  BOOST_TEST((ids.size() == 300 && std::set(ids.begin(), ids.end()).size() == 300));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
