// The values of module types: JSON documents, Capstan's Bloom filters, and those that are skipped.
#include "formats/rdb/cbor.h"
#include "formats/rdb/reader.h"

namespace capstan::rdb {
namespace {

ModuleTag read_module_tag(Input& in) {
  const uint64_t tag = in.length();
  require(tag <= static_cast<uint64_t>(ModuleTag::kText), "invalid module data");
  return static_cast<ModuleTag>(tag);
}

std::string_view read_module_text(Input& in, ModuleTag tag) {
  require(tag == ModuleTag::kText, "invalid module data");
  return in.string();
}

}  // namespace

Steps read_module_fields(Input& in, uint64_t module, ValueVisitor& visitor) {
  const Shape shape = shape_of(Type::kModule, module);
  if (shape == Shape::kJson) {
    require(read_module_tag(in) == ModuleTag::kText, "invalid module data");
    std::string_view document = in.document();
    std::string text;
    if (module == kCborJsonModule) {
      for (Steps steps = cbor_to_json(document, in.max_string_bytes(), text); steps.next();) co_yield {};
      document = text;
    }
    visitor.on_json(document);
    co_yield {};
    skip_module_fields(in);
  } else if (shape == Shape::kFilter) {
    std::string id;
    for (ModuleTag tag = read_module_tag(in); tag != ModuleTag::kLast; tag = read_module_tag(in)) {
      id = read_module_text(in, tag);
      visitor.on_filter_element(id, read_module_text(in, read_module_tag(in)));
      co_yield {};
    }
  } else {
    skip_module_data(in, module, visitor);
  }
}

void skip_module_data(Input& in, uint64_t module, ValueVisitor& visitor) {
  std::string what = "the module type ";
  for (int shift = 58; shift >= 10; shift -= 6) what += kModuleAlphabet[module >> shift & 63];
  if (module >> 10 == kJsonModule >> 10) what += " in version " + std::to_string(module & 1023);
  visitor.on_unsupported(what);
  skip_module_fields(in);
}

void skip_module_fields(Input& in) {
  using enum ModuleTag;
  for (ModuleTag tag = read_module_tag(in); tag != kLast; tag = read_module_tag(in)) {
    if (tag == kSigned || tag == kUnsigned) in.length();
    if (tag == kFloat || tag == kDouble) in.raw(tag == kFloat ? 4 : 8);
    if (tag == kText) in.string();
  }
}

}  // namespace capstan::rdb
