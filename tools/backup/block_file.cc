#include "tools/backup/block_file.h"

#include <zstd.h>

#include "base/hash.h"
#include "tools/backup/interrupt.h"

namespace capstan::backup {
namespace {

constexpr std::string_view kFileMagic = "CAPSTANB";
constexpr uint32_t kFileVersion = 1;
constexpr uint32_t kReshardedFileVersion = 3;  // 2 is an encrypted file
constexpr size_t kBlockHeaderBytes = 16;       // without its own checksum
constexpr size_t kMaxBlockBytes = size_t{1} << 30;
constexpr int kCompressionLevel = 1;

class BlockReader {
 public:
  BlockReader(ObjectStore& store, const StoredObject& object) : name_(object.name), bytes_(store.open(object)) {
    if (take(kFileMagic.size()) != kFileMagic) fail("it is not a Capstan backup file");
    const auto version = load_le<uint32_t>(take(sizeof kFileVersion).data());
    if (version != kFileVersion && version != kReshardedFileVersion)
      fail("format version " + std::to_string(version) + " is unknown to this capstan-admin");
  }

  // Empty at the end of the file.
  std::string next() {
    const std::string header = take(kBlockHeaderBytes);
    checksum_ = hash64(header, checksum_);
    if (load_le<uint64_t>(take(sizeof checksum_).data()) != checksum_) fail("wrong header checksum");
    Decoder in(header);
    const uint32_t stored_size = in.u32();
    const uint32_t size = in.u32();
    if (size > kMaxBlockBytes) fail("oversized block");
    const std::string stored = take(stored_size);
    if (hash64(stored) != in.u64()) fail("wrong block checksum");
    std::string block(size, '\0');
    if (ZSTD_decompress(block.data(), size, stored.data(), stored.size()) != size) fail("invalid compressed data");
    if (size == 0 && !bytes_.at_end()) fail("extra bytes after the end");
    return block;
  }
  uint64_t checksum() const { return checksum_; }
  [[noreturn]] void fail(const std::string& fault) const {
    throw DamagedFile(name_, fault + " (near byte " + std::to_string(bytes_.offset()) + ")");
  }

 private:
  std::string take(size_t size) {
    std::string bytes = bytes_.take(size);
    if (bytes.size() < size) fail("it is truncated");
    return bytes;
  }

  const std::string name_;
  ByteReader bytes_;
  uint64_t checksum_ = 0;
};

bool is_valid_frame(const Frame& frame) {
  Decoder in(frame.transactions);
  for (Transaction transaction; transaction.decode(in);) {
    if (!are_valid_changes(transaction.changes)) return false;
  }
  return in.ok() && frame.shard < SlotTable::kIdLimit && are_valid_changes(frame.snapshot);
}

}  // namespace

BlockEncoder::BlockEncoder() : file_(kFileMagic) { Encoder(file_).u32(kFileVersion); }

void BlockEncoder::mark_resharded() { file_[kFileMagic.size()] = kReshardedFileVersion; }

void BlockEncoder::end_block() {
  if (block_.size() > kMaxBlockBytes) throw std::runtime_error("a transaction is too large for a backup");
  std::string stored(ZSTD_compressBound(block_.size()), '\0');
  const size_t size = ZSTD_compress(stored.data(), stored.size(), block_.data(), block_.size(), kCompressionLevel);
  if (ZSTD_isError(size) != 0) throw std::runtime_error(ZSTD_getErrorName(size));
  stored.resize(size);
  Encoder out(file_);
  out.u32(static_cast<uint32_t>(size));
  out.u32(static_cast<uint32_t>(block_.size()));
  out.u64(hash64(stored));
  checksum_ = hash64(std::string_view(file_).substr(file_.size() - kBlockHeaderBytes), checksum_);
  out.u64(checksum_);
  out.raw(stored);
  block_.clear();
}

uint64_t BlockEncoder::finish() {
  if (!block_.empty()) end_block();
  end_block();  // an empty block marks the end
  return checksum_;
}

uint64_t read_messages(ObjectStore& store, const StoredObject& object, const std::function<void(Decoder&)>& decode) {
  BlockReader reader(store, object);
  for (std::string block = reader.next(); !block.empty(); block = reader.next()) {
    throw_if_interrupted();
    Decoder in(block);
    while (in.remaining() > 0) decode(in);
    if (!in.ok()) reader.fail("malformed content");
  }
  return reader.checksum();
}

uint64_t read_frames(ObjectStore& store, const StoredObject& object, const std::function<void(const Frame&)>& visit) {
  return read_messages(store, object, [&](Decoder& in) {
    const Frame frame = Frame::decode(in);
    in.ok() && is_valid_frame(frame) ? visit(frame) : in.fail();
  });
}

Clock merged(const ShardClocks& clocks) {
  Clock all;
  for (const auto& [shard, clock] : clocks) all.merge(clock);
  return all;
}

ShardClocks read_clocks(ObjectStore& store, const StoredObject& object, bool first_frames_only) {
  BlockReader reader(store, object);
  ShardClocks clocks;
  for (std::string block = reader.next(); !block.empty(); block = reader.next()) {
    for (Decoder in(block); in.remaining() > 0;) {
      const Frame frame = Frame::decode(in);
      if (!in.ok()) reader.fail("malformed content");
      if (first_frames_only && clocks.contains(frame.shard)) return clocks;
      clocks[frame.shard].merge(frame.next.clock);
    }
  }
  return clocks;
}

}  // namespace capstan::backup
