// The unanswered questions of one replica to the source of its state transfer. After `ask-more` (rebuild_wire.h), each
// question is continued until its last piece, as far as the replica's window allows. No I/O.
#pragma once

#include <deque>

#include "server/replication/transfer/rebuild_source.h"

namespace capstan {

class QuestionQueue {
 public:
  // Returns true if the message replaces all earlier questions. kInvalid: malformed.
  Result<bool> add(std::span<const std::string_view> words);
  bool empty() const { return questions_.empty(); }
  std::vector<std::string_view> front() const { return {questions_.front().begin(), questions_.front().end()}; }
  bool is_streaming() const { return window_bytes_ != 0; }
  bool has_room() const;
  // The answer to front() took so many bytes. nullopt: it was no piece.
  void answered(const std::optional<RebuildSource::PieceEnd>& end, uint64_t bytes);

 private:
  uint64_t rebuild_ = 0;
  std::deque<std::vector<std::string>> questions_;
  uint64_t window_bytes_ = 0;
  std::deque<uint64_t> in_flight_;  // the sizes of unconfirmed pieces
  std::string sent_clock_;          // encoded
};

}  // namespace capstan
