// Short runs of the fuzz targets on mutated samples. The seeds are fixed; CAPSTAN_RUNS multiplies their number.
#include <boost/test/unit_test.hpp>
#include <cstdlib>

#include "base/random.h"
#include "server/testing/fuzz/targets.h"

namespace capstan::fuzz {
namespace {

std::string replacement(const Inputs& samples, Random& random) {
  static const Inputs kExtremes = {"",
                                   std::string(1, '\0'),
                                   "\f",
                                   "\n",
                                   "\"\"",
                                   " ",
                                   "-1",
                                   "4294967296",
                                   "9223372036854775807",
                                   "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
                                   std::string(kSeparator)};
  if (random.chance(0.5)) return {static_cast<char>(random.below(random.chance(0.5) ? 16 : 256))};
  if (random.chance(0.7)) return kExtremes[random.below(kExtremes.size())];
  const std::string& other = samples[random.below(samples.size())];
  const size_t from = random.below(other.size());
  return other.substr(from, random.below(30));
}

void run_mutations(const Target& target, uint64_t runs) {
  if (const char* const factor = std::getenv("CAPSTAN_RUNS")) runs *= std::stoull(factor);
  const Inputs samples = target.samples();
  for (const std::string& sample : samples) BOOST_TEST(target.run(sample), "a sample is refused: " << sample);
  uint64_t accepted = 0;
  for (uint64_t seed = 1; seed <= runs; ++seed) {
    BOOST_TEST_CHECKPOINT("seed " << seed);
    Random random(seed);
    std::string input = samples[random.below(samples.size())];
    for (int64_t left = random.between(1, 3); left > 0; --left) {
      const size_t at = random.below(input.size() + 1);
      const size_t count = random.chance(0.6) ? 1 : random.below(8);
      input.replace(at, count, replacement(samples, random));
    }
    accepted += target.run(input) ? 1 : 0;
  }
  BOOST_TEST((accepted > runs / 100 && accepted < runs), accepted << " of " << runs << " inputs were accepted");
}

}  // namespace

BOOST_AUTO_TEST_SUITE(fuzz_test)

BOOST_AUTO_TEST_CASE(mutated_peer_messages) { run_mutations(peer_messages(), 20'000); }
BOOST_AUTO_TEST_CASE(mutated_cluster_messages) { run_mutations(cluster_messages(), 15'000); }
BOOST_AUTO_TEST_CASE(mutated_state_transfers) { run_mutations(state_transfer(), 500); }
BOOST_AUTO_TEST_CASE(mutated_records) { run_mutations(records(), 5000); }
BOOST_AUTO_TEST_CASE(mutated_journals) { run_mutations(journal(), 1000); }
BOOST_AUTO_TEST_CASE(mutated_rdb_files) { run_mutations(rdb_files(), 5000); }
BOOST_AUTO_TEST_CASE(mutated_json_paths) { run_mutations(json_paths(), 20'000); }
BOOST_AUTO_TEST_CASE(mutated_configurations) { run_mutations(config(), 5000); }

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::fuzz
