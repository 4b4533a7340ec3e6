#include <algorithm>
#include <bit>
#include <cmath>

#include "formats/rdb/hash_templates.h"
#include "formats/rdb/packed.h"
#include "formats/rdb/reader.h"
#include "resp/number.h"

namespace capstan::rdb {
namespace {

double parse_score(std::string_view text) {
  const std::optional<double> score = resp::parse_double(text);
  require(score.has_value(), "invalid score");
  return *score;
}

double read_score(Input& in, Type type) {
  if (type == Type::kSortedSet) return std::bit_cast<double>(in.int64());
  constexpr uint8_t kFirstSpecial = 253;
  constexpr double kSpecial[] = {NAN, INFINITY, -INFINITY};
  const uint8_t size = in.byte();
  return size >= kFirstSpecial ? kSpecial[size - kFirstSpecial] : parse_score(in.raw(size));
}

Packing packing_of(Type type) {
  if (type == Type::kSetIntset) return Packing::kIntset;
  if (type == Type::kHashZipmap) return Packing::kZipmap;
  return type <= Type::kListQuicklist ? Packing::kZiplist : Packing::kListpack;
}

Steps read_packed_list(Input& in, Type type, ValueVisitor& visitor) {
  for (PackedReader items(packing_of(type), in.string()); !items.at_end();) {
    visitor.on_list_item(items.next());
    co_yield {};
  }
}

Steps read_list(Input& in, Type type, ValueVisitor& visitor) {
  constexpr uint64_t kPlain = 1;
  constexpr uint64_t kPacked = 2;
  for (uint64_t left = in.length(); left > 0; --left) {
    const uint64_t node = type == Type::kListQuicklist2 ? in.length() : type == Type::kList ? kPlain : kPacked;
    require(node == kPlain || node == kPacked, "invalid list node");
    node == kPlain ? visitor.on_list_item(in.string()) : read_packed_list(in, type, visitor).finish();
    co_yield {};
  }
}

Steps read_set(Input& in, Type, ValueVisitor& visitor) {
  for (uint64_t left = in.length(); left > 0; --left) {
    visitor.on_set_member(in.string());
    co_yield {};
  }
}

Steps read_packed_set(Input& in, Type type, ValueVisitor& visitor) {
  for (PackedReader items(packing_of(type), in.string()); !items.at_end();) {
    visitor.on_set_member(items.next());
    co_yield {};
  }
}

Steps read_sorted_set(Input& in, Type type, ValueVisitor& visitor) {
  std::string member;
  for (uint64_t left = in.length(); left > 0; --left) {
    member = in.string();
    const double score = read_score(in, type);
    require(!std::isnan(score), "invalid score");
    visitor.on_scored_member(member, score);
    co_yield {};
  }
}

Steps read_packed_sorted_set(Input& in, Type type, ValueVisitor& visitor) {
  std::string member;
  for (PackedReader items(packing_of(type), in.string()); !items.at_end();) {
    member = items.next();
    visitor.on_scored_member(member, parse_score(items.next()));
    co_yield {};
  }
}

// `none` is the number that the encoding has for a field without a TTL.
std::optional<int64_t> field_deadline(int64_t stored, int64_t none) {
  if (stored == none) return std::nullopt;
  require(stored >= 0, "invalid TTL of a hash field");
  return std::min(stored, kMaxFieldDeadlineMs);
}

Steps read_hash(Input& in, Type, ValueVisitor& visitor) {
  std::string field;
  for (uint64_t left = in.length(); left > 0; --left) {
    field = in.string();
    visitor.on_hash_field(field, in.string(), std::nullopt);
    co_yield {};
  }
}

// Each field follows a number that is 0 without a TTL, and else counts from 1 at the hash's earliest deadline. In the
// early type, the number is the deadline itself.
Steps read_redis_hash_with_ttls(Input& in, Type type, ValueVisitor& visitor) {
  constexpr uint64_t kMaxTime = uint64_t{1} << 62;  // so that a sum cannot overflow
  const auto earliest_ms = static_cast<uint64_t>(type == Type::kHashWithTtls ? in.int64() : 1);
  std::string field;
  for (uint64_t left = in.length(); left > 0; --left) {
    const uint64_t number = in.length();
    require(number <= kMaxTime && earliest_ms <= kMaxTime, "invalid TTL of a hash field");
    const int64_t stored = number == 0 ? -1 : static_cast<int64_t>(earliest_ms + number - 1);
    field = in.string();
    visitor.on_hash_field(field, in.string(), field_deadline(stored, -1));
    co_yield {};
  }
}

Steps read_valkey_hash_with_ttls(Input& in, ValueVisitor& visitor) {
  std::string field;
  std::string value;
  for (uint64_t left = in.length(); left > 0; --left) {
    field = in.string();
    value = in.string();
    visitor.on_hash_field(field, value, field_deadline(in.int64(), -1));
    co_yield {};
  }
}

Steps read_packed_hash(Input& in, Type type, ValueVisitor& visitor) {
  std::string field;
  for (PackedReader items(packing_of(type), in.string()); !items.at_end();) {
    field = items.next();
    visitor.on_hash_field(field, items.next(), std::nullopt);
    co_yield {};
  }
}

Steps read_packed_hash_with_ttls(Input& in, Type type, ValueVisitor& visitor) {
  if (type == Type::kHashListpackWithTtls) in.int64();  // the earliest deadline
  std::string field;
  std::string value;
  for (PackedReader items(Packing::kListpack, in.string()); !items.at_end();) {
    field = items.next();
    value = items.next();
    visitor.on_hash_field(field, value, field_deadline(items.next_integer(), 0));
    co_yield {};
  }
}

Steps skip_array(Input& in, Type, ValueVisitor& visitor) {
  enum Tag : uint64_t { kText, kInteger, kReal, kShortText };
  visitor.on_unsupported("the array type");
  uint64_t left = in.length();
  if (in.length() != 0) in.length();  // the insertion index
  for (; left > 0; --left) {
    in.length();  // the index
    const uint64_t tag = in.length();
    require(tag <= kShortText, "invalid array element");
    tag == kText || tag == kShortText ? in.string() : in.raw(8);
    co_yield {};
  }
}

// Each path is followed by a plain hash.
Steps skip_path_hash(Input& in, ValueVisitor& visitor) {
  visitor.on_unsupported("the path hash type");
  for (uint64_t paths = in.length(); paths > 0; --paths) {
    in.string();
    for (uint64_t fields = in.length(); fields > 0; --fields) {
      in.string();
      in.string();
      co_yield {};
    }
  }
}

Steps read_string(Input& in, Type, ValueVisitor& visitor) {
  visitor.on_string(in.string());
  co_return;
}

Steps read_module(Input& in, Type, ValueVisitor& visitor) { return read_module_fields(in, in.length(), visitor); }

struct TypeReader {
  Type type;
  Shape shape;
  Steps (*read)(Input&, Type, ValueVisitor&);
};

constexpr TypeReader kTypeReaders[] = {
    {Type::kString, Shape::kOther, read_string},
    {Type::kModule, Shape::kOther, read_module},
    {Type::kList, Shape::kList, read_list},
    {Type::kListQuicklist, Shape::kList, read_list},
    {Type::kListQuicklist2, Shape::kList, read_list},
    {Type::kListZiplist, Shape::kList, read_packed_list},
    {Type::kSet, Shape::kSet, read_set},
    {Type::kSetIntset, Shape::kSet, read_packed_set},
    {Type::kSetListpack, Shape::kSet, read_packed_set},
    {Type::kSortedSet, Shape::kSortedSet, read_sorted_set},
    {Type::kSortedSetText, Shape::kSortedSet, read_sorted_set},
    {Type::kSortedSetZiplist, Shape::kSortedSet, read_packed_sorted_set},
    {Type::kSortedSetListpack, Shape::kSortedSet, read_packed_sorted_set},
    {Type::kHash, Shape::kHash, read_hash},
    {Type::kHashWithTtls, Shape::kHash, read_redis_hash_with_ttls},
    {Type::kEarlyHashWithTtls, Shape::kHash, read_redis_hash_with_ttls},
    {Type::kEarlyHashListpackWithTtls, Shape::kHash, read_packed_hash_with_ttls},
    {Type::kHashZipmap, Shape::kHash, read_packed_hash},
    {Type::kHashZiplist, Shape::kHash, read_packed_hash},
    {Type::kHashListpack, Shape::kHash, read_packed_hash},
    {Type::kHashListpackWithTtls, Shape::kHash, read_packed_hash_with_ttls},
    {Type::kTemplateListpack, Shape::kHash, read_hash_with_template},
    {Type::kTemplateListpackById, Shape::kHash, read_hash_with_template},
    {Type::kTemplateArray, Shape::kHash, read_hash_with_template},
    {Type::kTemplateArrayById, Shape::kHash, read_hash_with_template},
    {Type::kStream1, Shape::kStream, read_stream},
    {Type::kStream2, Shape::kStream, read_stream},
    {Type::kStream3, Shape::kStream, read_stream},
    {Type::kStream4, Shape::kStream, read_stream},
    {Type::kStream5, Shape::kStream, read_stream},
    {Type::kArray, Shape::kOther, skip_array},
};

const TypeReader* find_reader(Type type) {
  for (const TypeReader& reader : kTypeReaders) {
    if (reader.type == type) return &reader;
  }
  return nullptr;
}

}  // namespace

Shape shape_of(Type type, uint64_t module) {
  if (module == kJsonModule || module == kEarlyJsonModule || module == kCborJsonModule) return Shape::kJson;
  if (module == kFilterModule) return Shape::kFilter;
  const TypeReader* const reader = find_reader(type);
  return reader != nullptr ? reader->shape : Shape::kOther;
}

bool is_known_type(Type type, unsigned version) {
  if (is_valkey_version(version) && type > Type::kValkeyHashWithTtls) return is_path_hash(type, version);
  return find_reader(type) != nullptr && (type <= Type::kArray || has_templates(version));
}

Steps read_value(Input& in, Type type, unsigned version, ValueVisitor& visitor) {
  // Since their fork, Redis and Valkey give different meanings to the same numbers.
  if (is_valkey_version(version) && type == Type::kValkeyHashWithTtls) return read_valkey_hash_with_ttls(in, visitor);
  if (is_path_hash(type, version)) return skip_path_hash(in, visitor);
  if (is_known_type(type, version)) return find_reader(type)->read(in, type, visitor);
  throw FormatError("unknown value type " + std::to_string(static_cast<int>(type)));
}

}  // namespace capstan::rdb
