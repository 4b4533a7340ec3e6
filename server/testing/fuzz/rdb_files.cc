// Input: an RDB file. The reader must report the same content or error, whether the file comes whole or byte by byte.
#include "formats/rdb/output.h"
#include "formats/rdb/packed.h"
#include "formats/rdb/reader.h"
#include "server/testing/fuzz/targets.h"

namespace capstan::fuzz {
namespace {

struct RdbTranscript final : rdb::FileVisitor {
  explicit RdbTranscript(rdb::Input in) {
    try {
      rdb::read_file(in, *this);
      accepted = true;
    } catch (const rdb::FormatError& error) {
      text += error.what();
    }
  }
  void on_key(const rdb::Key& key) override { text += key.name; }
  void on_string(std::string_view value) override { text += value; }
  void on_list_item(std::string_view item) override { text += item; }
  void on_set_member(std::string_view member) override { text += member; }
  void on_hash_field(std::string_view field, std::string_view value, std::optional<int64_t> expire_at_ms) override {
    text.append(field).append(value).append(std::to_string(expire_at_ms.value_or(-1)));
  }
  void on_scored_member(std::string_view member, double) override { text += member; }
  void on_stream_entry(rdb::EntryId, std::span<const std::string_view> fields) override {
    CHECK(!fields.empty() && fields.size() % 2 == 0);
    for (const std::string_view field : fields) text += field;
  }
  void on_stream_group(const rdb::Group& group) override { text += group.name; }
  void on_unsupported(std::string_view what) override { text += what; }

  std::string text;
  bool accepted = false;
};

bool run_rdb_file(std::string_view input) {
  constexpr uint64_t kMaxStringBytes = 1 << 20;
  size_t at = 0;
  const auto next_byte = [&] { return input.substr(std::min(at++, input.size()), 1); };
  const RdbTranscript whole({input, kMaxStringBytes});
  CHECK(whole.text == RdbTranscript({next_byte, kMaxStringBytes}).text);
  return whole.accepted;
}

std::string listpack_string(std::initializer_list<int64_t> numbers) {
  rdb::ListpackWriter listpack;
  for (const int64_t number : numbers)
    number % 2 == 0 ? listpack.add_integer(number) : listpack.add(std::to_string(number));
  std::string bytes;
  rdb::Output(bytes).string(std::move(listpack).finish());
  return bytes;
}

// One entry, which is pending for one consumer.
std::string stream_sample() {
  std::string bytes = "\1\x10";
  rdb::Output out(bytes);
  out.raw_id({1, 1});
  out.raw(listpack_string({1, 0, 1, 77, 0, rdb::kEntrySameFields, 0, 0, 88, 4}));
  out.raw("\1\1\1\1\1g\1\1\1");
  out.raw_id({1, 1});
  out.int64(1000);
  out.raw("\1\1\1c");
  out.int64(2000);
  out.length(1);
  out.raw_id({1, 1});
  return bytes;
}

Inputs rdb_samples() {
  using namespace std::string_literals;
  using rdb::Type;
  const std::string listpack = listpack_string({1, 2, -300, 5'000'000'000, 7, 0});
  const std::string ziplist = "\x12\x12\0\0\0\x0d\0\0\0\2\0\0\1x\3\xc0\1\2\xff"s;
  const std::pair<Type, std::string> values[] = {
      {Type::kString, "\xc3\5\x1e\0x\xe0\x14\0"s},
      {Type::kList, "\2\1x\xc1\1\2"},
      {Type::kHash, "\1\1x\1y"},
      {Type::kSortedSet, "\1\1x12345678"},
      {Type::kSortedSetText, "\1\1x\xfe"},
      {Type::kSetIntset, "\x0c\2\0\0\0\2\0\0\0\1\0\2\0"s},
      {Type::kListQuicklist, "\1" + ziplist},
      {Type::kSortedSetZiplist, ziplist},
      {Type::kListQuicklist2, "\2\1\1x\2" + listpack},
      {Type::kSortedSetListpack, listpack},
      {Type::kHashListpackWithTtls, "12345678" + listpack_string({1, 2, 5'000'000'000, 7, -300, 0})},
      {Type::kHashWithTtls, "123456\0\0\2\5\1x\1y\0\1z\1y"s},
      {Type::kModule, "\7\2\1\5\1x\0"s},
      {Type::kArray, "\1\0\3\3\1x"s},
      {Type::kStream1, stream_sample()},
  };
  Inputs samples;
  for (const auto& [type, value] : values) {
    rdb::Output out(samples.emplace_back());
    out.file_header();
    out.key("key", 1000, static_cast<char>(type) + value);
    out.opcode(rdb::Opcode::kEnd);
    out.int64(0);  // no checksum, so that mutations can pass
  }
  return samples;
}

}  // namespace

Target rdb_files() { return {run_rdb_file, rdb_samples}; }

}  // namespace capstan::fuzz
