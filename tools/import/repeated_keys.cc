#include "tools/import/repeated_keys.h"

#include <absl/container/flat_hash_set.h>
#include <unistd.h>

#include <cstdlib>
#include <system_error>

#include "base/bytes.h"
#include "base/hash.h"

namespace capstan::tools {
namespace {

constexpr int64_t kNameBlockBytes = 8 << 10;

FILE* open_unnamed_file() {
  std::string path = temporary_directory() + "/capstan-names-XXXXXX";
  const int descriptor = mkstemp(path.data());
  if (descriptor < 0) return nullptr;
  unlink(path.c_str());
  return fdopen(descriptor, "w+");
}

}  // namespace

std::string temporary_directory() {
  const char* const directory = std::getenv("TMPDIR");
  return directory != nullptr ? directory : "/var/tmp";
}

void RepeatedKeys::add(uint64_t database, std::string_view name) {
  Partition& partition = partitions_[hash64(name) % partitions_.size()];
  Encoder(partition.tail).varint(1 + name.size());
  partition.tail.append(1, static_cast<char>(database)).append(name);
  if (can_spill_ && std::ssize(partition.tail) >= kNameBlockBytes) spill(partition);
}

void RepeatedKeys::spill(Partition& partition) {
  if (!file_) file_.reset(open_unnamed_file());
  std::string_view rest = partition.tail;
  for (; std::ssize(rest) >= kNameBlockBytes; rest.remove_prefix(kNameBlockBytes)) {
    can_spill_ = file_ && pwrite(fileno(file_.get()), rest.data(), kNameBlockBytes, file_bytes_) == kNameBlockBytes;
    if (!can_spill_) break;
    partition.blocks.push_back(file_bytes_);
    file_bytes_ += kNameBlockBytes;
  }
  std::string(rest).swap(partition.tail);  // frees the capacity that a long name took
}

std::string RepeatedKeys::contents_of(const Partition& partition) const {
  std::string bytes(partition.blocks.size() * kNameBlockBytes, '\0');
  for (size_t i = 0; i < partition.blocks.size(); ++i) {
    if (pread(fileno(file_.get()), &bytes[i * kNameBlockBytes], kNameBlockBytes, partition.blocks[i]) !=
        kNameBlockBytes)
      throw std::system_error(errno, std::generic_category(), "cannot read a temporary file");
  }
  bytes += partition.tail;
  return bytes;
}

std::optional<std::string> RepeatedKeys::find() const {
  for (const Partition& partition : partitions_) {
    const std::string bytes = contents_of(partition);
    absl::flat_hash_set<std::string_view> seen;
    for (Decoder in(bytes); in.remaining() > 0;) {
      const std::string_view entry = in.bytes();
      if (!seen.insert(entry).second) return std::string(entry.substr(1));
    }
  }
  return std::nullopt;
}

}  // namespace capstan::tools
