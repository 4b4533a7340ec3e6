// The container of every backup file: compressed blocks with chained checksums (docs/internals/tools.md, "Backup
// format").
#pragma once

#include <functional>
#include <map>
#include <string>

#include "formats/feed/feed_messages.h"
#include "tools/backup/object_store.h"

namespace capstan::backup {

class BlockEncoder {
 public:
  BlockEncoder();
  // For a file of a resharded cluster. Earlier tools would misread it, and refuse its version.
  // Precondition: no take() yet.
  void mark_resharded();
  // A message is never split over blocks.
  template <typename Message>
  void add(const Message& message) {
    Encoder out(block_);
    message.encode(out);
    if (block_.size() >= kBlockBytes) end_block();
  }
  // Ends the file, and returns the checksum of all of it.
  uint64_t finish();
  // The file's bytes since the last call.
  std::string take() { return std::exchange(file_, {}); }
  size_t size() const { return file_.size(); }

 private:
  static constexpr size_t kBlockBytes = 256 << 10;
  void end_block();

  std::string block_;
  std::string file_;
  uint64_t checksum_ = 0;
};

// Calls `decode` until the file is used up; each call must consume one message. Returns the file's checksum.
uint64_t read_messages(ObjectStore& store, const StoredObject& object, const std::function<void(Decoder&)>& decode);
// The same for frames, whose changes it validates.
uint64_t read_frames(ObjectStore& store, const StoredObject& object, const std::function<void(const Frame&)>& visit);

using ShardClocks = std::map<ShardId, Clock>;
Clock merged(const ShardClocks& clocks);
// The `next.clock` of all frames, or in a backup of each shard's first, which needs only the file's start.
ShardClocks read_clocks(ObjectStore& store, const StoredObject& object, bool first_frames_only);

}  // namespace capstan::backup
