#include "tools/rdb_export/file_writer.h"

#include <cstring>

#include "formats/rdb/checksum.h"

namespace capstan::tools::rdb_export {
namespace {

constexpr size_t kBufferBytes = 256 << 10;

}  // namespace

FileWriter::FileWriter(const std::string& path)
    : path_(path), file_(path, std::ios::in | std::ios::out | std::ios::binary) {
  check();
}

rdb::Output FileWriter::out() {
  if (buffer_.size() >= kBufferBytes) flush();
  return rdb::Output(buffer_);
}

void FileWriter::reserve_length() {
  Encoder(buffer_).u8(rdb::kLength64Bits);
  length_offset_ = flushed_ + buffer_.size();
  Encoder(buffer_).u64(0);
}

void FileWriter::set_length(uint64_t length) {
  std::string bytes;
  Encoder(bytes).u64_be(length);
  if (length_offset_ < flushed_) return write_at(length_offset_, bytes);
  bytes.copy(&buffer_[length_offset_ - flushed_], bytes.size());
}

void FileWriter::finish() {
  out().opcode(rdb::Opcode::kEnd);
  flush();
  uint64_t checksum = 0;
  std::string block;
  file_.seekg(0);
  for (uint64_t done = 0; done < flushed_; done += block.size()) {
    block.resize(std::min<uint64_t>(kBufferBytes, flushed_ - done));
    file_.read(block.data(), static_cast<std::streamsize>(block.size()));
    checksum = rdb::crc64(block, checksum);
  }
  Encoder(buffer_).u64(checksum);
  flush();
}

void FileWriter::flush() {
  write_at(flushed_, buffer_);
  flushed_ += buffer_.size();
  buffer_.clear();
}

void FileWriter::write_at(uint64_t offset, std::string_view bytes) {
  file_.seekp(static_cast<std::streamoff>(offset)) << bytes << std::flush;
  check();
}

void FileWriter::check() const {
  if (!file_) throw std::runtime_error("cannot write " + path_ + ": " + std::strerror(errno));
}

}  // namespace capstan::tools::rdb_export
