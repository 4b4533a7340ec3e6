#include "lmdb-store/rows/string_form.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(string_form_test)

namespace {

// The payload as formats 2 and 3 store it.
std::string with_long_head(const StringForm& form) {
  std::string payload;
  Encoder out(payload);
  const auto write_version = [&out](const LogNumber& dot, Hlc stamp) {
    out.u16(dot.log);
    out.u64(dot.number);
    out.u64(stamp.value);
  };
  out.u8(form.shape);
  write_version(form.dot, form.hlc);
  if (form.has(kShapeAmended)) out.u64(form.amended_last);
  if (form.has(kShapeTtl)) {
    write_version(form.ttl_dot, form.ttl_hlc);
    out.u64(static_cast<uint64_t>(form.expire_at_ms));
  }
  if (form.has(kShapeChunked)) {
    out.u64(form.generation);
    out.u64(form.size);
  } else {
    out.raw(form.value);
  }
  return payload;
}

}  // namespace

BOOST_AUTO_TEST_CASE(both_heads_keep_every_field_and_refuse_truncation) {
  Random random(1);
  const auto number = [&] { return (random.chance(0.2) ? UINT64_MAX : random.next()) >> random.below(64); };
  const auto dot = [&] { return LogNumber{static_cast<uint16_t>(number()), number()}; };
  for (int run = 0; run < 3000; ++run) {
    const StringForm form{static_cast<uint8_t>(random.next() & ~kNoString),
                          dot(),
                          Hlc{number()},
                          number(),
                          dot(),
                          Hlc{number()},
                          static_cast<int64_t>(number()),
                          number(),
                          number(),
                          "value"};
    char buffer[kMaxShortHeadBytes];
    const std::string head(buffer, write_string_head(buffer, form));
    const std::string payload = head + (form.has(kShapeChunked) ? "" : "value");
    const std::string long_payload = with_long_head(form);
    StringForm parsed;
    BOOST_REQUIRE(!is_collection(payload) && parse_string_form(payload, parsed));
    BOOST_REQUIRE(with_long_head(parsed) == long_payload);
    BOOST_REQUIRE(parse_string_form(long_payload, parsed) &&
                  std::string(buffer, write_string_head(buffer, parsed)) == head);
    BOOST_REQUIRE(!parse_string_form(head.substr(0, random.below(head.size())), parsed));
  }
}

BOOST_AUTO_TEST_CASE(a_short_head_has_these_bytes) {
  using std::string_view_literals::operator""sv;
  const Hlc stamp{0x0807060504030201};
  const StringForm form{kShapeTtl, {2, 0x1234}, stamp, 0, {2, 0x1235}, stamp, stamp.ms() + 3};
  char head[kMaxShortHeadBytes];
  BOOST_TEST(std::string_view(head, write_string_head(head, form)) == "\x54\x11\x34\x12\1\2\3\4\5\6\7\x08\2\2\0\6"sv);
}

BOOST_FIXTURE_TEST_CASE(a_row_grows_and_shrinks_across_the_limits_of_its_header, keyspace_testing::Fixture) {
  for (const size_t key_bytes : {0, 254, 255, 256}) {
    const std::string key(key_bytes, 'k');
    for (int step = -20; step <= 20; ++step) {
      const std::string value(kChunkBytes - static_cast<size_t>(std::abs(step)), 'v');
      set(key, value);
      StringForm form;
      BOOST_REQUIRE(parse_string_form(find(key).row->payload(), form) && form.value == value);
    }
  }
  flush();
  evict_all();
  BOOST_TEST(keyspace->rows().row_bytes() == 0u);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
