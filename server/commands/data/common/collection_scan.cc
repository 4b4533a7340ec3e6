#include "server/commands/data/common/collection_scan.h"

#include <algorithm>
#include <charconv>

#include "quorum/model/element_value.h"
#include "resp/number.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/collection.h"
#include "server/commands/data/common/scan_options.h"

namespace capstan {
namespace {

constexpr uint64_t kLastCursor = (uint64_t{1} << lmdb_store::kScanPositionBits) - 1;

// For a sorted set that is too large to be packed, Redis 7.4 still writes 17 digits.
void write_score(resp::Writer& writer, std::string_view value, bool packed) {
  const auto score = static_cast<double>(number_in(ElementKind::kScore, value)->as_real());
  char digits[resp::kMaxDoubleBytes];
  const char* const end = packed ? resp::store_double(digits, score)
                                 : std::to_chars(digits, std::end(digits), score, std::chars_format::general, 17).ptr;
  writer.bulk({digits, end});
}

// The cursor goes before the elements, but is known after them.
void reply_scan(Call& call, uint64_t cursor, size_t items, std::string_view elements) {
  call.reply().array(2);
  call.reply().bulk_integer(static_cast<int64_t>(cursor));
  call.reply().array(items);
  call.reply().raw(elements);
}

}  // namespace

Outcome scan_collection(Call& call, ElementKind kind) {
  const std::optional<uint64_t> cursor = parse_cursor(call.args[2]);
  if (!cursor) return reply_error(call, "ERR invalid cursor");
  const KeyRef key = call.key(1);
  const Lookup lookup = call.eval().collections().find(key, kind).lookup;
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  if (lookup == Lookup::kMissing) {
    reply_scan(call, 0, 0, {});
    return Outcome::kDone;
  }
  const ScanOptions options = parse_scan_options(call.args.subspan(3), kind);
  if (options.refusal != ScanOptions::Refusal::kNone) return reply_error(call, refusal_text(options.refusal));
  if (options.ids_only) call.eval().conflicts().ignore_values();

  const bool packed =
      (call.eval().collections().encoding_flags(key) & (lmdb_store::kMetLong | lmdb_store::kMetMany)) == 0;
  resp::OutputBuffer elements;
  resp::Writer writer(elements, call.reply().protocol());
  size_t items = 0;
  const auto write = [&](const Element& element) {
    if (!options.filter.matches(element.id, kind)) return;
    writer.bulk(element.id);
    ++items;
    if (options.ids_only || kind == ElementKind::kMember) return;
    kind == ElementKind::kField ? writer.bulk(element.value) : write_score(writer, element.value, packed);
    ++items;
  };
  const uint64_t next = call.eval().collections().scan(key, std::min(*cursor, kLastCursor), options.count, write);
  reply_scan(call, next, items, elements.view());
  return Outcome::kDone;
}

}  // namespace capstan
