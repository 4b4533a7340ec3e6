// Stores a replica's term and vote while its journal has no room. They are in the name of an empty file (FORMAT.md,
// "Vote file"), so changing them is atomic and needs no free block.
#pragma once

#include <string>

#include "consensus/types.h"
#include "lmdb-store/io/file.h"

namespace capstan {

class VoteFile {
 public:
  // Finds the file in the shard's directory, or tries to create it.
  VoteFile(lmdb_store::FileSystem& files, const std::string& directory, consensus::PeerId self);

  // Replaces `state` and returns true if the file has a later one.
  bool restore(consensus::HardState& state) const;
  // True if the state is durable.
  bool save(const consensus::HardState& state);

 private:
  bool create();

  lmdb_store::FileSystem& files_;
  const std::string directory_;
  const std::string prefix_;  // of the names that belong to this replica
  std::string name_;          // empty: there is no file
};

}  // namespace capstan
