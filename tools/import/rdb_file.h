// A local RDB file, and its download from a server.
#pragma once

#include <cstdio>
#include <memory>
#include <optional>
#include <tuple>

#include "tools/connection/resp_socket.h"
#include "tools/import/rdb_survey.h"

namespace capstan::tools {

class RdbFile {
 public:
  // Only a regular file can be read several times, so any other is refused.
  static RdbFile open(const std::string& path);
  // Replaces an earlier file. Only the owner may read the new one.
  static RdbFile create(const std::string& path);
  // A file for publish(path). Where the file system allows it, it has no name until then, so a kill leaves nothing.
  static RdbFile temporary(const std::string& path);

  uint64_t size() const;
  // Reads from the start, and decompresses gzip. `progress` is told the fraction that was read. If the file has changed
  // since open(), this call or the next read throws.
  rdb::Input::Source reader(std::function<void(double)> progress);
  // Reads the snapshot that answers SYNC or PSYNC, and appends it to the file on the way.
  rdb::Input::Source downloader(RespSocket& socket, std::function<void()> progress);
  // Syncs the file, and gives it that name.
  void publish(const std::string& path);

 private:
  using Revision = std::tuple<int64_t, int64_t, int64_t>;  // the size, and the seconds and nanoseconds of mtime

  RdbFile(int descriptor, const char* mode, std::string path);
  void check(bool ok, const char* action) const;
  Revision revision() const;
  void require_unchanged() const;

  std::unique_ptr<FILE, int (*)(FILE*)> file_;
  std::string path_;
  std::optional<Revision> opened_revision_;
  bool unnamed_ = false;
};

// Verifies the whole input.
void survey_rdb(rdb::Input::Source source, uint64_t max_string_bytes, RdbSurvey& survey);

}  // namespace capstan::tools
