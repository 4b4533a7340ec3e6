// Writes an RDB file through a small buffer. A collection's length is filled in after its elements.
#pragma once

#include <fstream>

#include "formats/rdb/output.h"

namespace capstan::tools::rdb_export {

class FileWriter {
 public:
  // The file must exist and be empty.
  explicit FileWriter(const std::string& path);

  // The output may be used until the next call.
  rdb::Output out();
  // Leaves room for a length, which set_length() writes.
  void reserve_length();
  void set_length(uint64_t length);
  // Appends the end and the checksum.
  void finish();

 private:
  void flush();
  void write_at(uint64_t offset, std::string_view bytes);
  void check() const;

  const std::string path_;
  std::fstream file_;
  std::string buffer_;
  uint64_t flushed_ = 0;
  uint64_t length_offset_ = 0;
};

}  // namespace capstan::tools::rdb_export
