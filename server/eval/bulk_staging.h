// The chunks of one bulk write before its commit: a buffer, and those that are stored under its staging key
// (docs/internals/model.md, "Bulk writes").
#pragma once

#include <deque>
#include <string>

#include "lmdb-store/io/disk_space.h"
#include "server/eval/bulk_format.h"

namespace capstan {

class BulkStaging {
 public:
  BulkStaging(const KeyRef& target, ElementKind kind, BulkAction action)
      : name_(target.name), target_(target.database, name_), kind_(kind), action_(action) {}
  BulkStaging(const BulkStaging&) = delete;

  const KeyRef& target() const { return target_; }
  const KeyRef& key() const { return key_; }
  ElementKind kind() const { return kind_; }
  BulkAction action() const { return action_; }

  // --- the buffer
  void push(std::string chunk);
  uint64_t pushed() const { return pushed_; }
  size_t buffered() const { return buffer_.size(); }
  uint64_t buffered_bytes() const { return buffered_bytes_; }
  // Whether it should be staged before more is added.
  bool is_full() const;
  // Takes out the oldest chunk, which then counts as staged.
  std::string pop();

  // --- the staging key
  uint64_t staged() const { return staged_; }
  // Writes buffered chunks into a new record. If that is not accepted, the write must be abandoned. Fails, with the
  // client's error, if the elements would not fit on the disk.
  Result<> stage(Evaluation& evaluation, const lmdb_store::DiskSpace& disk);
  // False: a change of leader has lost or replaced staged chunks.
  bool is_intact(Evaluation& evaluation) const;
  // Makes the record commit the staged chunks. `seen` covers the versions that they replace.
  void add_intent(Effects& effects, const Clock& seen) const;

  // --- the write set
  // Changes the target as the action says. `replaces`: kReplace first removes the key.
  void write(Evaluation& evaluation, std::span<const Element> elements, bool replaces) const;
  // Moves the last chunk, buffered or staged, into the write set. Throws lmdb_store::DamagedData if it is lost.
  void unstage(Evaluation& evaluation);

 private:
  [[nodiscard]] bool split_buffer();

  const std::string name_;
  const KeyRef target_;
  const KeyRef key_{kBulkDatabase, name_};
  const ElementKind kind_;
  const BulkAction action_;
  std::string owner_;
  std::deque<std::string> buffer_;
  uint64_t buffered_bytes_ = 0;
  uint64_t pushed_ = 0;
  uint64_t staged_ = 0;
  uint64_t staged_bytes_ = 0;  // an estimate of what the elements need on disk
  uint64_t most_room_ = 0;     // on the disk, usually before the first chunk
};

}  // namespace capstan
