// Verifies an exported file, and finds the content that not every server loads.
#pragma once

#include <set>

#include "tools/import/rdb_survey.h"
#include "tools/rdb_export/file_target.h"

namespace capstan::tools::rdb_export {

class ContentCheck final : private rdb::FileVisitor {
 public:
  explicit ContentCheck(std::optional<FileTarget> target) : target_(target) {}

  void read(rdb::Input::Source source);

  uint64_t keys = 0;
  uint64_t libraries = 0;
  std::set<Content> found;
  Findings unsupported;  // by the target; without one, by any server

 private:
  void on_key(const rdb::Key& key) override;
  void on_key_end() override;
  void on_stream_entry(rdb::EntryId id, std::span<const std::string_view> fields) override;
  void on_idempotency_limits(const rdb::IdempotencyState& limits) override;
  void on_stream_producer(const rdb::Producer&) override { of_key_.insert(Content::kIdempotency); }
  void on_function_library(std::string_view source) override;
  void on_unsupported(std::string_view what) override;
  void add(Content content, std::string_view name);

  const std::optional<FileTarget> target_;
  const rdb::Key* key_ = nullptr;
  std::set<Content> of_key_;
};

}  // namespace capstan::tools::rdb_export
