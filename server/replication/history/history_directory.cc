#include "server/replication/history/history_directory.h"

#include <absl/strings/str_cat.h>
#include <sys/resource.h>

#include <utility>

#include "base/hash.h"
#include "lmdb-store/io/disk.h"

namespace capstan {
namespace {

using OpenMode = lmdb_store::FileSystem::Open;

// By this thread. Reads from the page cache do not count.
uint64_t bytes_read_from_disk() {
  constexpr uint64_t kBytesPerBlock = 512;
  rusage usage{};
  getrusage(RUSAGE_THREAD, &usage);
  return static_cast<uint64_t>(usage.ru_inblock) * kBytesPerBlock;
}

}  // namespace

HistoryDirectory::HistoryDirectory(Platform& platform, std::string path, uint64_t owner)
    : files_(platform.files()),
      disk_(platform.disk()),
      path_(std::move(path)),
      owner_(owner),
      pace_{&disk_->pacer, [never_waits = !platform.has_threads()] { return never_waits; },
            [this] { return cancelled_.load(); }} {}

std::string HistoryDirectory::File::name() const {
  return absl::StrCat(end.log.value, "-", first, "-", end.number, "-", bytes);
}

HistoryDirectory::Outcome HistoryDirectory::list() const {
  Result<std::vector<std::string>> names = files_.list(path_);
  return names ? Outcome{.listed = std::move(*names)} : Outcome();
}

uint64_t HistoryDirectory::checksum(const File& file, std::span<const std::string_view> pieces) const {
  return hash64_of_pieces(pieces, hash64(file.name(), owner_));
}

bool HistoryDirectory::store(const Write& write) const {
  const auto opened = files_.open(path(write.file.name()), OpenMode::kCreate);
  if (!opened) return false;
  std::vector<std::string_view> pieces;
  uint64_t offset = 0;
  for (const SharedBytes& piece : write.pieces) {
    if (!(*opened)->pwrite(piece.view(), offset)) return false;
    pieces.push_back(piece.view());
    offset += piece.size();
  }
  std::string sum;
  Encoder(sum).u64(checksum(write.file, pieces));
  return (*opened)->pwrite(sum, offset).ok();
}

HistoryDirectory::Outcome HistoryDirectory::update(std::vector<Write> writes,
                                                   const std::vector<std::string>& removals) const {
  for (const std::string& name : removals) static_cast<void>(files_.unlink(path(name)));
  const bool has_directory = writes.empty() || files_.make_directory(path_).ok();
  Outcome outcome{.room_bytes = disk_->budget.measure(path_).room(lmdb_store::DiskUse::kLogHistory)};
  for (Write& write : writes) {
    if (has_directory && !cancelled_ && write.file.bytes <= outcome.room_bytes && store(write)) {
      outcome.room_bytes -= write.file.bytes;
    } else {
      outcome.failed.push_back(write.file.end);
    }
    write.pieces.clear();
  }
  return outcome;
}

void HistoryDirectory::write_back(const std::vector<File>& written) const {
  for (const File& file : written) {
    pace_.spend(1 + file.bytes / lmdb_store::kBytesPerRequest);
    const auto opened = files_.open(path(file.name()), OpenMode::kExisting);
    if (opened && !cancelled_) static_cast<void>((*opened)->write_back(0, file.bytes + sizeof(uint64_t)));
  }
}

std::shared_ptr<const DecodedRun> HistoryDirectory::load(const File& file) const {
  const auto opened = files_.open(path(file.name()), OpenMode::kExisting);
  if (!opened) return nullptr;
  const Result<uint64_t> size = (*opened)->size();
  if (!size || *size != file.bytes + sizeof(uint64_t)) return nullptr;
  std::string bytes(*size, '\0');
  const uint64_t read_before = bytes_read_from_disk();
  if (!(*opened)->pread(bytes.data(), bytes.size(), 0)) return nullptr;
  pace_.spend((bytes_read_from_disk() - read_before) / lmdb_store::kBytesPerRequest);
  const auto sum = load_le<uint64_t>(bytes.data() + file.bytes);
  bytes.resize(file.bytes);
  const std::string_view whole = bytes;
  if (sum != checksum(file, {&whole, 1})) return nullptr;
  return std::make_shared<const DecodedRun>(EncodedRun{file.first, std::move(bytes)});
}

}  // namespace capstan
