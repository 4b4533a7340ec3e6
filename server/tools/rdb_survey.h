// Counts what an RDB file holds, and what of it Capstan does not support.
#pragma once

#include <map>

#include "base/ids.h"
#include "server/rdb/reader.h"

namespace capstan::tools {

class RdbSurvey final : public rdb::FileVisitor {
 public:
  struct Unsupported {
    uint64_t count = 0;
    std::vector<std::string> first_keys;
  };

  uint64_t keys = 0;
  uint64_t libraries = 0;
  std::map<std::string, Unsupported> unsupported;
  // The database in which the commands after a replica's snapshot begin.
  std::string stream_database = "0";

 private:
  void on_key(const rdb::Key& key) override {
    key_ = &key;
    ++keys;
    if (key.database >= kUserDatabases) on_unsupported("databases above 15");
  }
  void on_key_end() override { key_ = nullptr; }
  void on_function_library(std::string_view) override { ++libraries; }
  void on_aux_field(std::string_view name, std::string_view value) override {
    if (name == "repl-stream-db") stream_database = value;
  }
  void on_unsupported(std::string_view what) override {
    constexpr size_t kMaxKinds = 100;
    constexpr size_t kNamedKeys = 10;
    Unsupported& entry = unsupported[std::string(unsupported.size() < kMaxKinds ? what : "other content")];
    if (++entry.count <= kNamedKeys && key_ != nullptr) entry.first_keys.push_back(key_->name.substr(0, 100));
  }

  const rdb::Key* key_ = nullptr;
};

}  // namespace capstan::tools
