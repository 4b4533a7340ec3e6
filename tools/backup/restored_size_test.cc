#include "tools/backup/restored_size.h"

#include <boost/test/unit_test.hpp>

namespace capstan::backup {

BOOST_AUTO_TEST_SUITE(restored_size_test)

namespace {

constexpr int64_t kRestoreTimeMs = 1000;

// An empty value removes the field.
std::string field_change(std::string_view key, std::string_view field, std::string_view value,
                         int64_t expire_at_ms = kNeverExpires) {
  ElementImage element{ElementKind::kField, field, {}};
  if (!value.empty()) element.siblings.push_back({Hlc{1}, value});
  std::string body, changes;
  element.encode(body);
  Change{Change::Type::kUpdate, 0, key, expire_at_ms, body}.encode(changes);
  return changes;
}

std::string bare_change(Change::Type type, std::string_view key = {}) {
  std::string changes;
  Change{type, 0, key}.encode(changes);
  return changes;
}

uint64_t bytes_after(const std::string& changes, size_t max_entries = 100) {
  RestoredSize size(kRestoreTimeMs, max_entries);
  size.add({}, changes);
  return size.finish().need(0, SlotTable()).all_bytes;
}

}  // namespace

BOOST_AUTO_TEST_CASE(only_the_final_state_counts) {
  const std::string value(5000, 'v'), kept = field_change("a", "f", value);
  const uint64_t bytes = bytes_after(kept);
  BOOST_TEST((bytes > 5000 && bytes < 7000));
  BOOST_TEST(bytes_after(kept + kept) == bytes);
  BOOST_TEST(bytes_after(kept + field_change("a", "g", value) + field_change("a", "g", "")) == bytes);
  BOOST_TEST(bytes_after(kept + field_change("b", "f", value) + bare_change(Change::Type::kReplace, "b")) == bytes);
  BOOST_TEST(bytes_after(field_change("b", "f", value) + bare_change(Change::Type::kClear) + kept) == bytes);
  BOOST_TEST(bytes_after(kept + field_change("b", "f", value, kRestoreTimeMs - 1)) == bytes);
}

BOOST_AUTO_TEST_CASE(a_clear_concerns_one_shard) {
  RestoredSize size(kRestoreTimeMs);
  size.add({}, field_change("a", "f", "v"));
  size.add({0, slot_of("a")}, bare_change(Change::Type::kClear));
  BOOST_TEST(size.finish().need(0, SlotTable()).all_bytes > 0u);
}

BOOST_AUTO_TEST_CASE(a_splice_lengthens_a_string) {
  std::string body, changes;
  Encoder(body).varint(100'000);
  body += "end";
  Change{Change::Type::kSplice, 0, "text", kNeverExpires, body}.encode(changes);
  BOOST_TEST(bytes_after(changes) > 100'000u);
}

BOOST_AUTO_TEST_CASE(what_cannot_be_tracked_still_counts) {
  const std::string value(1000, 'v');
  std::string changes;
  for (int i = 0; i < 40; ++i) changes += field_change(std::to_string(i % 4), std::to_string(i), value, 1);
  for (int i = 0; i < 4; ++i) changes += field_change(std::to_string(i), "persisted", value);
  BOOST_TEST(bytes_after(changes) > 44'000u);
  BOOST_TEST(bytes_after(changes, 5) >= bytes_after(changes));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::backup
