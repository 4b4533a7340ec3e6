#include "server/feed/feed_segment.h"

#include <algorithm>

#include "base/hash.h"
#include "formats/feed/changes.h"

namespace capstan::backup {
namespace {

using Open = lmdb_store::FileSystem::Open;

constexpr std::string_view kSegmentMagic = "CAPSTANF";
constexpr uint32_t kSegmentVersion = 1;
constexpr uint64_t kBlockHeaderBytes = 2 * sizeof(uint64_t);

}  // namespace

FeedSegment::FeedSegment(lmdb_store::FileSystem& files, std::string path, LogPoint start, int64_t now_ms)
    : files_(&files), path_(std::move(path)), start_(std::move(start)), created_ms_(now_ms), indexed_(true) {
  std::string header;
  Encoder out(header);
  out.raw(kSegmentMagic);
  out.u32(kSegmentVersion);
  out.signed_varint(created_ms_);
  out.signed_varint(start_.newest_ms);
  start_.clock.encode(out);
  append(header);
  seed_ = hash64(header);
}

std::optional<FeedSegment> FeedSegment::open(lmdb_store::FileSystem& files, const std::string& path) {
  FeedSegment segment(files, path);
  auto file = files.open(path, Open::kExisting);
  if (!file) return std::nullopt;
  segment.file_ = std::move(*file);
  const Result<uint64_t> size = segment.file_->size();
  segment.written_ = size ? *size : 0;
  std::string header;
  if (!segment.read(0, header)) return std::nullopt;
  segment.close();
  Decoder in(header);
  if (in.raw(kSegmentMagic.size()) != kSegmentMagic || in.u32() != kSegmentVersion) return std::nullopt;
  segment.created_ms_ = in.signed_varint();
  segment.start_.newest_ms = in.signed_varint();
  segment.start_.clock = Clock::decode(in);
  if (!in.ok()) return std::nullopt;
  segment.seed_ = hash64(header);
  segment.header_end_ = kBlockHeaderBytes + header.size();
  return segment;
}

uint64_t FeedSegment::checksum(uint64_t offset, std::string_view content) const {
  return hash64(content, seed_ + offset);
}

void FeedSegment::append(std::string_view content) {
  const uint64_t offset = bytes();
  Encoder out(unwritten_);
  out.u64(content.size());
  out.u64(checksum(offset, content));
  out.raw(content);
}

void FeedSegment::add_block(LogPoint start, std::string_view transactions) {
  blocks_.push_back({std::move(start), bytes()});
  append(transactions);
}

Result<> FeedSegment::write() {
  if (unwritten_.empty()) return {};
  if (!file_) {
    auto opened = files_->open(path_, written_ == 0 ? Open::kCreate : Open::kExisting);
    if (!opened) return opened.error();
    file_ = std::move(*opened);
  }
  if (Result<> done = file_->pwrite(unwritten_, written_); !done) return done;
  written_ += std::exchange(unwritten_, {}).size();
  unsynced_ = true;
  return {};
}

bool FeedSegment::read_bytes(uint64_t offset, uint64_t size, std::string& bytes) {
  const uint64_t end = offset < written_ ? written_ : this->bytes();
  if (offset > end || size > end - offset) return false;
  if (offset >= written_) {
    bytes.assign(unwritten_, offset - written_, size);
    return true;
  }
  if (!file_) {
    auto opened = files_->open(path_, Open::kExisting);
    if (!opened) return false;
    file_ = std::move(*opened);
  }
  bytes.resize(size);
  const Result<size_t> count = file_->pread(bytes.data(), size, offset);
  return count && *count == size;
}

bool FeedSegment::read(uint64_t offset, std::string& content) {
  if (!read_bytes(offset, kBlockHeaderBytes, content)) return false;
  Decoder in(content);
  const uint64_t size = in.u64();
  const uint64_t stored_checksum = in.u64();
  return read_bytes(offset + kBlockHeaderBytes, size, content) && checksum(offset, content) == stored_checksum;
}

std::optional<LogPoint> FeedSegment::index(const Clock& end) {
  blocks_.clear();
  LogPoint at = start_;
  std::string content;
  for (uint64_t offset = header_end_; at.clock != end; offset += kBlockHeaderBytes + content.size()) {
    if (!read(offset, content)) return std::nullopt;
    blocks_.push_back({at, offset});
    at.newest_ms = 0;
    Decoder in(content);
    for (Transaction transaction; transaction.decode(in);) {
      at.clock.set(transaction.dot.log, transaction.dot.number);
      at.newest_ms = std::max(at.newest_ms, transaction.time_ms);
    }
  }
  indexed_ = true;
  return at;
}

}  // namespace capstan::backup
