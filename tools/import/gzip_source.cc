#include "tools/import/gzip_source.h"

#include <zlib.h>

#include <algorithm>
#include <memory>

namespace capstan::tools {
namespace {

class GzipReader {
 public:
  explicit GzipReader(rdb::Input::Source compressed) : compressed_(std::move(compressed)) {
    constexpr int kGzipWindowBits = MAX_WBITS + 16;  // 16 selects the gzip framing
    if (inflateInit2(&stream_, kGzipWindowBits) != Z_OK) throw std::runtime_error("cannot initialise zlib");
  }
  GzipReader(const GzipReader&) = delete;
  GzipReader& operator=(const GzipReader&) = delete;
  ~GzipReader() { inflateEnd(&stream_); }

  std::string_view next() {
    while (true) {
      if (input_.empty()) input_ = compressed_();
      if (input_.empty() && !in_member_) return {};
      if (!in_member_) input_.remove_prefix(std::min(input_.find_first_not_of('\0'), input_.size()));
      if (input_.empty() && !in_member_) continue;
      if (const std::string_view block = inflate_block(); !block.empty()) return block;
    }
  }

 private:
  std::string_view inflate_block() {
    stream_.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(input_.data()));  // zlib only reads it
    stream_.avail_in = static_cast<uInt>(input_.size());
    stream_.next_out = reinterpret_cast<Bytef*>(output_.data());
    stream_.avail_out = static_cast<uInt>(output_.size());
    const int status = inflate(&stream_, Z_NO_FLUSH);
    rdb::require(status != Z_BUF_ERROR, "the gzip file is truncated");
    if (status != Z_OK && status != Z_STREAM_END) {
      const std::string reason = stream_.msg != nullptr ? stream_.msg : zError(status);
      throw rdb::FormatError("the gzip file is damaged (" + reason + ")");
    }
    input_.remove_prefix(input_.size() - stream_.avail_in);
    const std::string_view block(output_.data(), output_.size() - stream_.avail_out);
    in_member_ = status != Z_STREAM_END;
    if (!in_member_) inflateReset(&stream_);
    return block;
  }

  rdb::Input::Source compressed_;
  std::string_view input_;  // the unread part of the last compressed block
  std::string output_ = std::string(64 << 10, '\0');
  z_stream stream_{};
  bool in_member_ = false;
};

}  // namespace

rdb::Input::Source gzip_source(rdb::Input::Source compressed) {
  return [reader = std::make_shared<GzipReader>(std::move(compressed))] { return reader->next(); };
}

}  // namespace capstan::tools
