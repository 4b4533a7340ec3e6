// SCAN over several shards: when a shard ends before COUNT keys are found, the same call goes on in the next. Pure.
#pragma once

#include <string>
#include <vector>

#include "server/table/router.h"

namespace capstan {

class ScanAcrossShards {
 public:
  static bool applies_to(const CommandSpec& spec) { return spec.join == Join::kCursor && spec.since != "capstan"; }

  explicit ScanAcrossShards(Router::Words words);

  // The command for the next shard. The views last until add().
  std::vector<std::string_view> next_words() const { return {words_.begin(), words_.end()}; }
  // Takes the reply of the shard that owns `slots`. Returns true if the next shard should be asked.
  bool add(SlotRange slots, std::string_view reply);
  // No shard is left to ask.
  void finish() { words_[1] = "0"; }
  // Precondition: add() or finish() was called.
  std::string reply() const;

 private:
  std::vector<std::string> words_;
  const size_t own_words_;
  const uint64_t wanted_;
  uint64_t found_ = 0;
  std::string keys_;
  std::string error_;
};

}  // namespace capstan
