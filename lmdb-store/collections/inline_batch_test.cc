#include "lmdb-store/collections/inline_batch.h"

#include <bit>
#include <boost/test/unit_test.hpp>
#include <string>

#include "base/bytes.h"
#include "base/random.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(inline_batch_test)

namespace {

std::string random_id(ElementKind kind, uint64_t ids, Random& random) {
  const uint64_t number = random.below(ids);
  if (number == 0 && !ordered_by_id(kind)) return "";
  const std::string prefix = kind == ElementKind::kJson && number % 3 == 0 ? std::string(kJsonEditPrefix) : "";
  return prefix + std::string(number % 11, 'x') + std::to_string(number);
}

std::string random_value(ElementKind kind, Random& random) {
  if (kind != ElementKind::kScore) return std::string(random.below(150), 'v');
  std::string score(sizeof(double), '\0');
  store_le(score.data(), std::bit_cast<uint64_t>(static_cast<double>(random.between(-5, 5))));
  return score;
}

// Each element with its version, in the order of a walk.
std::string listing(Elements& elements) {
  std::string text;
  elements.visit([&](const ElementView& element) {
    text.append(element.place.id).append("=").append(element.value);
    text.append("@").append(std::to_string(element.dot.number)).append(" ");
  });
  return text;
}

// Makes the same change in both, and returns by how much the number of elements has grown.
int change_both(ElementKind kind, uint64_t ids, Random& random, Elements& model, Elements& batch) {
  const std::string id = random_id(kind, ids, random), value = random_value(kind, random);
  ElementView expected, found;
  const bool exists = model.find(id, expected);
  BOOST_REQUIRE(batch.find(id, found) == exists);
  BOOST_REQUIRE(found.value == expected.value && found.dot.number == expected.dot.number);
  if (exists && random.chance(0.5)) {
    model.erase(expected);
    batch.erase(found);
    return -1;
  }
  const ElementView element{.place = {0, id}, .value = value, .dot = {0, random.below(100'000)}};
  model.put(element, exists ? &expected : nullptr);
  batch.put(element, exists ? &found : nullptr);
  return exists ? 0 : 1;
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_batch_gives_the_bytes_of_single_changes) {
  Random random(1);
  for (const ElementKind kind : {ElementKind::kField, ElementKind::kMember, ElementKind::kPosition, ElementKind::kScore,
                                 ElementKind::kEntry, ElementKind::kJson}) {
    for (const uint64_t ids : {1, 3, 40, 200}) {
      CollectionForm expected{.kind = kind};
      InlineElements model(expected);
      for (int round = 0; round < 8; ++round) {
        CollectionForm form = expected;
        const std::string stored(expected.elements);
        form.elements = stored;
        const size_t changes = random.below(150);
        InlineBatch batch(form, changes);
        for (size_t i = 0; i < changes; ++i) {
          expected.count += static_cast<uint64_t>(change_both(kind, ids, random, model, batch));
          if (random.chance(0.02)) BOOST_REQUIRE(listing(batch) == listing(model));
        }
        batch.pack();
        BOOST_REQUIRE(form.elements == expected.elements);
      }
    }
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
