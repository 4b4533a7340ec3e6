#include "quorum/repair/merkle_tree.h"

#include <boost/test/unit_test.hpp>
#include <set>

#include "base/random.h"
#include "base/random_testing.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(merkle_tree_test)

BOOST_AUTO_TEST_CASE(a_descent_finds_exactly_the_differing_buckets) {
  with_new_seeds(30, [](uint64_t seed) {
    BOOST_TEST_INFO_SCOPE("seed " << seed);
    Random random(seed);
    const auto any_bucket = [&random] { return static_cast<MerkleBucket>(random.below(kMerkleBuckets)); };
    std::vector<MerkleLeaf> leaves{{0, 1}, {kMerkleBuckets - 1, 2}};
    for (uint64_t left = random.below(3000); left > 0; --left) leaves.push_back({any_bucket(), random.next()});
    const auto local = std::make_shared<MerkleTree>(leaves);
    std::set<MerkleBucket> changed;
    for (uint64_t left = random.below(uint64_t{1} << random.below(13)); left > 0; --left) {
      const MerkleLeaf old = local->leaves()[random.below(local->leaves().size())];
      const MerkleLeaf changes[] = {{old.bucket, -old.digest}, {old.bucket, 1}, {any_bucket(), random.next()}};
      leaves.push_back(changes[random.below(3)]);
      if (!changed.insert(leaves.back().bucket).second) leaves.pop_back();
    }
    const MerkleTree remote(leaves);
    MerkleDescent descent(local);
    size_t asked = 0;
    while (!descent.done()) {
      asked += descent.query().size();
      BOOST_REQUIRE(descent.answer(remote.children(descent.query()).value()));
    }
    BOOST_TEST(asked <= 1 + 4 * changed.size());
    BOOST_TEST((descent.remote().leaves() == remote.leaves()));
    BOOST_TEST(differing_buckets(*local, remote) == changed, boost::test_tools::per_element());
  });
}

BOOST_AUTO_TEST_CASE(a_key_in_another_database_changes_the_root) {
  const auto root = [](Database database) {
    return MerkleTree({MerkleLeaf{merkle_bucket(database, 5), 77}}).hash(MerkleTree::kRoot);
  };
  BOOST_TEST(root(0) != root(1));
}

BOOST_AUTO_TEST_CASE(invalid_queries_and_answers_are_refused) {
  const auto tree = std::make_shared<MerkleTree>(std::vector<MerkleLeaf>());
  for (const MerkleTree::Node node : {0u, 2u, 32u, MerkleTree::kFirstLeaf, UINT32_MAX})
    BOOST_TEST(!tree->children({&node, 1}));
  BOOST_TEST(!tree->children(std::vector(MerkleTree::kMaxQueryNodes + 1, MerkleTree::kRoot)));
  MerkleDescent descent(tree);
  BOOST_TEST(!descent.answer(std::vector<uint64_t>(3)));
  std::vector<uint64_t> last_child(MerkleTree::kFanout);
  last_child.back() = 1;
  for (int level = 0; level < 4; ++level) BOOST_REQUIRE(descent.answer(last_child));
  BOOST_TEST(!descent.answer(last_child), "a leaf beyond the last bucket");
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
