#include "tools/rdb_export/content_check.h"

namespace capstan::tools::rdb_export {

void ContentCheck::read(rdb::Input::Source source) {
  rdb::Input in(std::move(source), UINT64_MAX);
  rdb::read_file(in, *this);
}

void ContentCheck::on_key(const rdb::Key& key) {
  key_ = &key;
  ++keys;
  if (const std::optional<Content> content = content_of(key)) of_key_.insert(*content);
}

void ContentCheck::on_key_end() {
  for (const Content content : std::exchange(of_key_, {})) add(content, key_->name);
}

void ContentCheck::on_stream_entry(rdb::EntryId, std::span<const std::string_view> fields) {
  constexpr size_t kHeaderBytes = 5;  // of a long string in a listpack
  for (const std::string_view text : fields) {
    const size_t size = kHeaderBytes + text.size();
    if (size == (1 << 14) - 1 || size == (1 << 21) - 1 || size == (1 << 28) - 1)
      of_key_.insert(Content::kPaddedStreamValues);
  }
}

void ContentCheck::on_idempotency_limits(const rdb::IdempotencyState& limits) {
  if (!limits.has_default_limits()) of_key_.insert(Content::kIdempotency);
}

void ContentCheck::on_function_library(std::string_view source) {
  ++libraries;
  if (needs_valkey(source)) add(Content::kValkeyLibraries, source.substr(0, source.find('\n')));
}

void ContentCheck::on_unsupported(std::string_view what) {
  if (target_) throw rdb::FormatError("this capstan-admin does not know " + std::string(what));
  unsupported.add(what);
}

void ContentCheck::add(Content content, std::string_view name) {
  found.insert(content);
  if (!target_ || !target_->holds(content)) unsupported.add(name_of(content), name);
}

}  // namespace capstan::tools::rdb_export
