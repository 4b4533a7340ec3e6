#include "formats/rdb/hash_templates.h"

#include "formats/rdb/packed.h"

namespace capstan::rdb {
namespace {

constexpr const char* kBadTemplate = "invalid hash template";

enum class NameFormat : uint64_t { kListpack, kStrings };

Steps read_template_names(Input& in, NameFormat format, std::string& names) {
  require(format <= NameFormat::kStrings, kBadTemplate);
  if (format == NameFormat::kListpack) {
    for (PackedReader items(Packing::kListpack, in.string()); !items.at_end();) {
      Encoder(names).bytes(items.next());
      co_yield {};
    }
  } else {
    for (uint64_t left = in.length(); left > 0; --left) {
      Encoder(names).bytes(in.string());
      require(names.size() <= in.max_string_bytes(), "a hash template exceeds proto-max-bulk-len");
      co_yield {};
    }
  }
  require(!names.empty(), kBadTemplate);
}

// The values come from `packed`, or from `in` if that is null.
Steps read_template_values(std::string_view names, Input& in, PackedReader* packed, ValueVisitor& visitor) {
  for (Decoder fields(names); fields.remaining() > 0;) {
    require(packed == nullptr || !packed->at_end(), "the hash has fewer values than its template has fields");
    visitor.on_hash_field(fields.bytes(), packed != nullptr ? packed->next() : in.string(), std::nullopt);
    co_yield {};
  }
  require(packed == nullptr || packed->at_end(), "the hash has more values than its template has fields");
}

}  // namespace

Steps read_hash_with_template(Input& in, Type type, ValueVisitor& visitor) {
  require(!has_template_id(type), "the payload lacks its hash template");
  std::string names;
  for (Steps steps = read_template_names(in, NameFormat{in.length()}, names); steps.next();) co_yield {};
  std::optional<PackedReader> packed;
  if (type == Type::kTemplateListpack) packed.emplace(Packing::kListpack, in.string()).next_integer();  // the id
  for (Steps steps = read_template_values(names, in, packed ? &*packed : nullptr, visitor); steps.next();) co_yield {};
}

void HashTemplates::read_template(Input& in) {
  const auto [entry, is_new] = names_.try_emplace(in.length());
  require(is_new, "two hash templates have the same id");
  read_template_names(in, NameFormat::kStrings, entry->second).finish();
}

void HashTemplates::read_hash(Input& in, Type type, ValueVisitor& visitor) const {
  std::optional<PackedReader> packed;
  if (type == Type::kTemplateListpackById) packed.emplace(Packing::kListpack, in.string());
  const uint64_t id = packed ? static_cast<uint64_t>(packed->next_integer()) : in.length();
  const auto found = names_.find(id);
  if (found == names_.end()) throw FormatError("unknown hash template " + std::to_string(id));
  read_template_values(found->second, in, packed ? &*packed : nullptr, visitor).finish();
}

}  // namespace capstan::rdb
