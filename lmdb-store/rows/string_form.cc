#include "lmdb-store/rows/string_form.h"

namespace capstan::lmdb_store {
namespace {

// What follows either head.
bool parse_string_value(Decoder& in, StringForm& form) {
  if (form.has(kShapeChunked)) {
    form.generation = in.u64();
    form.size = in.u64();
    form.value = {};
  } else {
    form.value = in.rest();
    form.size = form.value.size();
  }
  return in.ok();
}

}  // namespace

[[gnu::flatten]] bool parse_optional_fields(Decoder in, StringForm& form) {
  const auto read_from = [&in](uint64_t base) { return base + static_cast<uint64_t>(in.signed_varint()); };
  if (form.dot.log == kLogFollows) form.dot.log = read_log_index(in);
  if (form.has(kShapeAmended)) form.amended_last = read_from(form.dot.number);
  if (form.has(kShapeTtl)) {
    form.ttl_dot = {read_log_index(in), read_from(form.dot.number)};
    form.ttl_hlc = Hlc{read_from(form.hlc.value)};
    form.expire_at_ms = static_cast<int64_t>(read_from(static_cast<uint64_t>(form.hlc.ms())));
  }
  return parse_string_value(in, form);
}

[[gnu::flatten]] bool parse_long_string_form(std::string_view payload, StringForm& form) {
  Decoder in(payload);
  form.shape = in.u8();
  form.dot = {in.u16(), in.u64()};
  form.hlc = Hlc{in.u64()};
  form.amended_last = form.has(kShapeAmended) ? in.u64() : 0;
  form.expire_at_ms = kNeverExpires;
  if (form.has(kShapeTtl)) {
    form.ttl_dot = {in.u16(), in.u64()};
    form.ttl_hlc = Hlc{in.u64()};
    form.expire_at_ms = static_cast<int64_t>(in.u64());
  }
  return parse_string_value(in, form);
}

}  // namespace capstan::lmdb_store
