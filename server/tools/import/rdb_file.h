// A local RDB file, and its download from a server.
#pragma once

#include <cstdio>
#include <memory>

#include "server/tools/connection/resp_socket.h"
#include "server/tools/import/rdb_survey.h"

namespace capstan::tools {

class RdbFile {
 public:
  static RdbFile open(const std::string& path);
  // Replaces an earlier file. Only the owner may read the new one.
  static RdbFile create(const std::string& path);
  // A file for publish(path). Where the file system allows it, it has no name until then, so a kill leaves nothing.
  static RdbFile temporary(const std::string& path);

  uint64_t size() const;
  // Reads from the start. `progress` is told the fraction that was read.
  rdb::Input::Source reader(std::function<void(double)> progress);
  // Reads the snapshot that answers SYNC or PSYNC, and appends it to the file on the way.
  rdb::Input::Source downloader(RespSocket& socket, std::function<void()> progress);
  // Syncs the file, and gives it that name.
  void publish(const std::string& path);

 private:
  RdbFile(int descriptor, const char* mode, std::string path);
  void check(bool ok, const char* action) const;

  std::unique_ptr<FILE, int (*)(FILE*)> file_;
  std::string path_;
  bool unnamed_ = false;
};

// Verifies the whole input.
void survey_rdb(rdb::Input::Source source, uint64_t max_string_bytes, RdbSurvey& survey);

}  // namespace capstan::tools
