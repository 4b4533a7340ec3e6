// The whole state of a replica as a plain map: the readable reference for tests and for the simulator's oracle, not the
// production store (lmdb-store/ is). A value: copied, it is a snapshot.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "quorum/model/key_state.h"
#include "quorum/model/record.h"
#include "quorum/model/retired_writers.h"

namespace capstan {

class State {
 public:
  using Key = std::pair<Database, std::string>;

  const std::map<Key, KeyState>& keys() const { return keys_; }
  const KeyState* find(Database database, std::string_view key) const;
  const Clock& applied() const { return applied_; }
  const RetiredWriters& retired() const { return retired_; }

  // Rule 1 of the join: the next of its log, and its context, as it is read by now, is applied.
  bool admits(const Record& record) const;
  // Rules 1 to 5. Precondition: admits(record).
  void apply(const Record& record, Replay replay = Replay::kNo);
  // Rules 2 to 4 alone: for views of a record that is being evaluated.
  void join(const Record& record, Replay replay = Replay::kNo);

  // Rebuild: a piece of another replica's state takes the place of this one's, and in the end the clock is what the
  // pieces stand for, with the writers that were retired by then.
  void replace(Database database, std::string_view key, const KeyState& content);
  void set_applied(const Clock& applied, const RetiredWriters& retired) {
    applied_ = applied;
    retired_ = retired;
  }

  // Kept up to date at each join: of a key (0 if there is none), and of all keys together, a sum mod 2^64.
  uint64_t digest(Database database, std::string_view key) const;
  uint64_t digest() const { return digest_; }

 private:
  void update(std::map<Key, KeyState>::iterator at);

  std::map<Key, KeyState> keys_;
  std::map<Key, uint64_t> digests_;
  uint64_t digest_ = 0;
  Clock applied_;
  RetiredWriters retired_;
};

}  // namespace capstan
