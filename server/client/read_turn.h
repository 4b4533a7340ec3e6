// A connection's place in the turns for sending requests (memory/request_turns.h). Belongs to the connection.
#pragma once

#include "server/memory/request_turns.h"

namespace capstan {

class Session;

class ReadTurn {
 public:
  explicit ReadTurn(Session& session);

  // False: the connection may be read without asking admit().
  bool is_contended() const { return turns_->is_contended(); }
  size_t fair_part() const;
  bool is_waiting() const { return is_waiting_; }
  // Returns true if the input may grow to `input_bytes`, while the connection holds `other_bytes` of earlier requests.
  // Otherwise `read` is called at its turn.
  bool admit(size_t input_bytes, size_t other_bytes, std::move_only_function<void()> read);
  // The input buffer has room for that many bytes of the current request, so filling it needs no further turn.
  void note_room(size_t input_bytes) { admitted_bytes_ = input_bytes; }
  void note_received(size_t bytes);
  // Commands have left the input buffer.
  void note_consumed() { admitted_bytes_ = 0; }
  // The request is complete, or cannot go on now.
  void end_turn();

  // As in ClientBuffers::set().
  void count(size_t buffered, size_t submitted);
  // The connection has closed.
  void leave();

 private:
  Session& session_;
  RequestTurns* turns_;
  size_t admitted_bytes_ = 0;
  bool is_waiting_ = false;
};

}  // namespace capstan
