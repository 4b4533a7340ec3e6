#include "tools/backup/object_store.h"

#include <algorithm>

#include "tools/backup/encryption.h"

namespace capstan::backup {

bool ByteReader::at_end() {
  if (used_ == piece_.size()) {
    piece_ = reader_();
    used_ = 0;
  }
  return piece_.empty();
}

std::string ByteReader::take(size_t size) {
  std::string bytes;
  while (bytes.size() < size && !at_end()) {
    const std::string_view part = std::string_view(piece_).substr(used_, size - bytes.size());
    bytes += part;
    used_ += part.size();
  }
  offset_ += bytes.size();
  return bytes;
}

void ObjectStore::put(const std::string& name, std::string_view bytes) {
  const std::unique_ptr<ObjectWriter> file = create(name);
  file->append(bytes);
  file->commit();
}

void try_remove(ObjectStore& store, const std::string& name) noexcept try {
  store.remove(name);
} catch (const std::exception&) {
  return;
}

ObjectReader read_in_ranges(uint64_t size, std::function<std::string(uint64_t, size_t)> read) {
  return [size, read = std::move(read), offset = uint64_t{0}]() mutable {
    std::string bytes = offset == size ? "" : read(offset, std::min(kRangeBytes, size - offset));
    offset += bytes.size();
    return bytes;
  };
}

std::unique_ptr<ObjectStore> open_store(const Location& location, bool create) {
  Keyring keys(location.key_file);
  return with_encryption(location.path.starts_with("s3://") ? open_s3(location) : open_directory(location.path, create),
                         std::move(keys));
}

}  // namespace capstan::backup
