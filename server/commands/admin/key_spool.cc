#include "server/commands/admin/key_spool.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <tuple>

#include "formats/json/printer.h"
#include "formats/rdb/output.h"

namespace capstan {

KeySpool::KeySpool(const std::string& directory) {
  const int descriptor = open(directory.c_str(), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
  if (descriptor >= 0) file_.reset(fdopen(descriptor, "w+"));
}

std::optional<KeySpool::Range> KeySpool::write(std::string_view bytes) {
  if (file_ == nullptr || std::fwrite(bytes.data(), 1, bytes.size(), file_.get()) != bytes.size()) return std::nullopt;
  size_ += bytes.size();
  return Range{size_ - bytes.size(), bytes.size()};
}

bool KeySpool::append(std::string_view bytes) {
  if (!write(bytes)) return false;
  output_.assign(1, {0, size_});
  return std::fflush(file_.get()) == 0;
}

bool KeySpool::add_members(std::string_view piece) {
  for (Decoder in(piece); in.remaining() > 0;) {
    Member member{in.varint(), std::string(in.bytes())};
    const std::optional<Range> name = write(",\"" + json::escaped(member.name) + "\":");
    const std::optional<Range> value = write(in.bytes());
    if (!name || !value || !in.ok()) return false;
    member.text = {name->offset, name->bytes + value->bytes};
    members_.push_back(std::move(member));
  }
  return true;
}

bool KeySpool::finish_document(std::string_view key, int64_t expire_at_ms) {
  std::ranges::sort(members_, {}, [](const Member& each) { return std::tie(each.position, each.name); });
  const auto has_same_name = [](const Member& a, const Member& b) { return a.name == b.name; };
  members_.erase(std::unique(members_.begin(), members_.end(), has_same_name), members_.end());
  ++members_[0].text.offset;  // it needs no comma
  --members_[0].text.bytes;
  uint64_t text_bytes = 2;
  for (const Member& member : members_) text_bytes += member.text.bytes;

  std::string value_start;
  rdb::Output value(value_start);
  value.module_header(rdb::kJsonModule);
  value.length(static_cast<uint64_t>(rdb::ModuleTag::kText));
  value.length(text_bytes);
  value.raw("{");
  std::string start;
  rdb::Output(start).key(key, expire_at_ms, value_start);
  std::string end = "}";
  rdb::Output(end).module_end();

  const std::optional<Range> first = write(start);
  const std::optional<Range> last = write(end);
  if (!first || !last) return false;
  output_.push_back(*first);
  for (const Member& member : std::exchange(members_, {})) output_.push_back(member.text);
  output_.push_back(*last);
  return std::fflush(file_.get()) == 0;
}

std::optional<std::string> KeySpool::read(size_t max_bytes) {
  std::string bytes;
  while (next_output_ < output_.size() && bytes.size() < max_bytes) {
    Range& range = output_[next_output_];
    const size_t start = bytes.size();
    const size_t count = std::min<uint64_t>(range.bytes, max_bytes - start);
    bytes.resize(start + count);
    if (pread(fileno(file_.get()), &bytes[start], count, static_cast<off_t>(range.offset)) !=
        static_cast<ssize_t>(count))
      return std::nullopt;
    range = {range.offset + count, range.bytes - count};
    if (range.bytes == 0) ++next_output_;
  }
  return bytes;
}

}  // namespace capstan
