#include "quorum/model/hyperloglog.h"

#include <boost/test/unit_test.hpp>
#include <cmath>
#include <vector>

#include "base/random.h"
#include "base/random_testing.h"

namespace capstan::hyperloglog {
namespace {

std::string element(uint64_t number) { return "element " + std::to_string(number); }

void add(Registers& registers, std::string_view what) {
  const Place place = place_of(what);
  registers[place.index] = std::max(registers[place.index], place.rank);
}

// A plain decoder, which shares no code with the one under test. nullopt: the value is malformed.
std::optional<uint8_t> register_at(std::string_view value, size_t index) {
  const std::string_view body = value.substr(16);
  const auto byte_at = [body](size_t i) -> unsigned { return i < body.size() ? static_cast<uint8_t>(body[i]) : 0; };
  if (is_dense(value)) {
    const size_t bit = index * 6;
    return static_cast<uint8_t>((byte_at(bit / 8) | byte_at(bit / 8 + 1) << 8) >> bit % 8 & 63);
  }
  uint8_t found = 0;
  size_t first = 0;
  for (size_t at = 0; at < body.size(); ++at) {
    const unsigned byte = byte_at(at);
    size_t length = (byte & 63) + 1;
    if (byte >= 0x80) {
      length = (byte & 3) + 1;
      if (index >= first && index < first + length) found = static_cast<uint8_t>((byte >> 2 & 31) + 1);
    } else if (byte >= 0x40) {
      if (++at == body.size()) return std::nullopt;
      length = ((byte & 63) << 8 | byte_at(at)) + 1;
    }
    first += length;
  }
  return first == kRegisters ? std::optional(found) : std::nullopt;
}

// Many neighbours with few ranks, so that runs split and join, also at both ends.
Place crowded_place(Random& random) {
  const size_t near = random.below(4) * (kRegisters - 20) / 3 + random.below(20);
  return {random.chance(0.7) ? near : random.below(kRegisters),
          static_cast<uint8_t>(1 + random.below(random.chance(0.002) ? 51 : 3))};
}

// Spells the registers with runs of any valid kind and length, as other servers may.
std::string any_sparse_form(const Registers& registers, Random& random) {
  std::string value = encode({}, true).substr(0, 16);
  for (size_t i = 8; i < value.size(); ++i) value[i] = static_cast<char>(random.next());
  for (size_t index = 0, more = 0; index < kRegisters; index += more + 1) {
    const uint8_t rank = registers[index];
    const size_t most = random.below(rank == 0 ? 3000 : 4);
    for (more = 0; more < most && index + more + 1 < kRegisters && registers[index + more + 1] == rank;) ++more;
    if (rank == 0 && (more >= 64 || random.chance(0.3))) value.push_back(static_cast<char>(0x40 | more >> 8));
    value.push_back(static_cast<char>(rank == 0 ? more : 0x80 | (rank - 1u) << 2 | more));
  }
  return value;
}

}  // namespace

BOOST_AUTO_TEST_SUITE(hyperloglog_test)

BOOST_AUTO_TEST_CASE(an_empty_one_counts_nothing) {
  const Registers none{};
  BOOST_TEST(count(none) == 0u);
  BOOST_TEST(encode(none, true) == std::string("HYLL\1\0\0\0\0\0\0\0\0\0\0\x80\x7f\xff", 18));
}

// The standard error is 0.81 %.
BOOST_AUTO_TEST_CASE(the_estimate_is_close) {
  Registers registers{};
  uint64_t next = 100;
  for (uint64_t added = 1; added <= 1'000'000; ++added) {
    add(registers, element(added));
    if (added != next) continue;
    next *= 10;
    const auto estimate = static_cast<double>(count(registers));
    BOOST_TEST(std::abs(estimate / static_cast<double>(added) - 1) < 0.03, added << " are counted as " << estimate);
  }
}

BOOST_AUTO_TEST_CASE(both_forms_hold_the_same) {
  with_new_seeds(50, [](uint64_t seed) {
    Random random(seed);
    Registers registers{};
    for (uint64_t left = random.below(2000); left > 0; --left) add(registers, element(random.next()));
    for (const bool sparse : {true, false}) {
      const std::string value = encode(registers, sparse);
      BOOST_TEST_REQUIRE(is_value(value));
      BOOST_TEST_REQUIRE((sparse || is_dense(value)));
      Registers back{};
      BOOST_TEST_REQUIRE(merge(value, back));
      BOOST_TEST_REQUIRE((back == registers), "seed " << seed);
      for (int i = 0; i < 100; ++i) {
        const size_t index = random.below(kRegisters);
        BOOST_TEST_REQUIRE(*register_at(value, index) == registers[index]);
      }
    }
  });
}

BOOST_AUTO_TEST_CASE(a_sparse_one_becomes_dense_when_it_is_long_or_a_rank_is_large) {
  Registers registers{};
  registers[7] = 32;
  BOOST_TEST(!is_dense(encode(registers, true)));
  registers[7] = 33;
  BOOST_TEST(is_dense(encode(registers, true)));
  registers[7] = 1;
  for (size_t i = 0; i < kRegisters; i += 10) registers[i] = 2;
  BOOST_TEST(is_dense(encode(registers, true)));
}

BOOST_AUTO_TEST_CASE(a_patch_changes_one_register) {
  with_new_seeds(20, [](uint64_t seed) {
    Random random(seed);
    Registers registers{};
    std::string value = encode(registers, false);
    for (int i = 0; i < 500; ++i) {
      const Place place{random.chance(0.1) ? kRegisters - 1 - random.below(3) : random.below(kRegisters),
                        static_cast<uint8_t>(1 + random.below(51))};
      registers[place.index] = place.rank;
      const Patch patch = dense_patch(value, place);
      value.replace(patch.offset, patch.bytes.size(), patch.bytes);
    }
    BOOST_TEST((value == encode(registers, false)), "seed " << seed);
  });
}

BOOST_AUTO_TEST_CASE(patches_raise_neighbours_and_outdate_the_count) {
  with_new_seeds(10, [](uint64_t seed) {
    Random random(seed);
    Registers registers{};
    std::string value = encode(registers, false);
    for (int round = 0; round < 20; ++round) {
      const Registers before = registers;
      std::vector<Place> places(random.below(60));
      for (Place& place : places) {
        place = {crowded_place(random).index, static_cast<uint8_t>(1 + random.below(51))};
        registers[place.index] = std::max(registers[place.index], place.rank);
      }
      value[kStaleOffset] = 0;
      const std::vector<Patch> patches = raising_patches(value, places);
      BOOST_TEST_REQUIRE(patches.empty() == (registers == before), "seed " << seed);
      for (const Patch& patch : patches) value.replace(patch.offset, patch.bytes.size(), patch.bytes);
      BOOST_TEST_REQUIRE((patches.empty() || value == encode(registers, false)), "seed " << seed);
    }
  });
}

BOOST_AUTO_TEST_CASE(dense_values_merge_register_by_register) {
  with_new_seeds(10, [](uint64_t seed) {
    Random random(seed);
    std::string value = encode({}, false);
    for (size_t i = 8; i < value.size(); ++i) value[i] = static_cast<char>(random.next());
    Registers registers{}, expected{};
    for (size_t i = 0; i < kRegisters; ++i) {
      registers[i] = static_cast<uint8_t>(random.below(64));
      expected[i] = std::max(registers[i], *register_at(value, i));
    }
    BOOST_TEST_REQUIRE(merge(value, registers));
    BOOST_TEST_REQUIRE((registers == expected), "seed " << seed);
  });
}

BOOST_AUTO_TEST_CASE(raising_a_sparse_value_equals_encoding_its_registers) {
  with_new_seeds(10, [](uint64_t seed) {
    Random random(seed);
    Registers registers{};
    for (uint64_t left = random.below(2) * 1500; left > 0; --left) add(registers, element(random.next()));
    std::string value = encode(registers, true);
    for (int round = 0; round < 100 && !is_dense(value); ++round) {
      std::vector<Place> places(random.below(random.chance(0.9) ? 4 : 30));
      const Registers before = registers;
      for (Place& place : places) {
        place = crowded_place(random);
        registers[place.index] = std::max(registers[place.index], place.rank);
      }
      BOOST_TEST_REQUIRE(raise_sparse(value, places).value() == (registers != before), "seed " << seed);
      BOOST_TEST_REQUIRE((value == encode(registers, true)), "seed " << seed);
    }
    BOOST_TEST(count(value).value() == count(registers), "seed " << seed);
  });
}

BOOST_AUTO_TEST_CASE(runs_that_are_not_the_shortest_are_read_and_raised) {
  with_new_seeds(10, [](uint64_t seed) {
    Random random(seed);
    Registers registers{};
    for (int round = 0; round < 60; ++round) {
      std::string value = any_sparse_form(registers, random);
      BOOST_TEST_REQUIRE(count(value).value() == count(registers), "seed " << seed);
      Place place = crowded_place(random);
      place.rank = std::min<uint8_t>(place.rank, 32);
      BOOST_TEST_REQUIRE(register_at(value, place.index).value() == registers[place.index], "seed " << seed);
      const bool changes = raise_sparse(value, {&place, 1}).value();
      BOOST_TEST_REQUIRE((!changes || value[kStaleOffset] == kStale), "seed " << seed);
      registers[place.index] = std::max(registers[place.index], place.rank);
      Registers back{};
      BOOST_TEST_REQUIRE((merge(value, back) && back == registers), "seed " << seed);
    }
  });
}

BOOST_AUTO_TEST_CASE(any_bytes_are_read_or_refused) {
  with_new_seeds(3000, [](uint64_t seed) {
    Random random(seed);
    std::string value = "HYLL";
    value.push_back(static_cast<char>(random.below(3)));
    value.resize(16, '\0');
    for (uint64_t left = random.below(60); left > 0; --left) {
      value.push_back(static_cast<char>(random.chance(0.3) ? 0x7f : random.next()));
    }
    value.resize(value.size() - std::min<size_t>(value.size(), random.chance(0.1) ? random.below(30) : 0));
    if (!is_value(value)) return;
    Registers registers{};
    const bool whole = merge(value, registers);
    BOOST_TEST_REQUIRE(register_at(value, random.below(kRegisters)).has_value() == whole);
    BOOST_TEST_REQUIRE(count(value).has_value() == whole);
    const Place place = crowded_place(random);
    BOOST_TEST_REQUIRE(raise_sparse(value, {&place, 1}).has_value() == whole);
  });
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::hyperloglog
