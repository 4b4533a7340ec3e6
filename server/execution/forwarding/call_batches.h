// The binary form of `call` and `answer` (forwarding.h) for small commands. A pipeline then takes one message each way.
// The notation is that of lmdb-store/FORMAT.md:
//
//   calls 1 <shard> <head> <item>*
//     head  u8 level, u8 RESP version, u8 database, u8 no-touch, varint timeout in ms, varint reply limit
//     item  u64 id, varint client, bytes full command name, varint count, bytes argument*
//   answers 1 <calling worker> <head> <item>*
//     head  clock that the replies may show
//     item  u64 id, varint weight, bytes reply
//
// A batch may have options. Its head then ends with u8 confined, and u8 kind and varint number of W and of R. Its items
// end with varint chain, u8 whether a clock follows, and the clock `seen`. Their answers have an empty head, and each
// item ends with its own clock.
//
// STRONG calls have tickets. 2 is then added to no-touch, and the reply limit is followed by varint term and u64 caller
// minus client. An item's client is followed by varint 2 * number + follows calls. 4 is added to no-touch for the
// option `default`. From Capability::kOptionalReads on, 8 is added for the option `optional`.
//
// A call of a batch may also get any `answer` message.
#pragma once

#include <absl/container/inlined_vector.h>
#include <absl/functional/function_ref.h>

#include "server/execution/forwarding/forwarding.h"
#include "server/execution/forwarding/message_buffer.h"
#include "server/execution/replies/following_replies.h"

namespace capstan {

inline constexpr std::string_view kCallsMessage = "calls";
inline constexpr std::string_view kAnswersMessage = "answers";

// Whether a batch can name the command, and the arguments are short enough.
bool fits_in_batch(const CommandSpec& spec, std::span<const std::string_view> words);

// A call without a task and without options. Precondition: fits_in_batch().
struct PlainCall {
  const RequestOrigin& origin;
  ShardId shard;
  const BasicConsistency& consistency;
  const CallTicket& ticket;
  const CommandSpec& spec;
  std::span<const std::string_view> words;
};
void batch_call(uint64_t id, const PlainCall& call, MessageBuffer& out);
// Answers the calls that follow the call `first_id`. They came in a batch without options.
void batch_answers(uint64_t first_id, const FollowingReplies& replies, uint64_t weight, const Clock& seen,
                   MessageBuffer& out);

// Both return false, and write nothing, if the task needs a message of its own.
bool batch_call(uint64_t id, const Task& task, MessageBuffer& out);
bool batch_answer(const Task& task, std::string_view reply, uint64_t weight, const Clock& seen, MessageBuffer& out);

class CallBatchReader {
 public:
  // The message outlives the reader.
  explicit CallBatchReader(std::span<const std::string_view> message);

  ShardId shard() const { return shard_; }
  // As decode_call(), but the task has no `spec` if its command is unknown. Returns nullptr at the end or an error.
  std::unique_ptr<Task> next();
  // False if the message is malformed.
  bool ok() const { return items_.ok(); }

 private:
  Decoder items_{{}};
  ShardId shard_ = 0;
  bool has_options_ = false;
  CallTicket ticket_;  // the common part; without a term if the calls have none
  RequestOrigin origin_;
  BasicConsistency consistency_;
  absl::InlinedVector<std::string_view, 8> arguments_;
  // Of the last call.
  std::string_view name_;
  const CommandSpec* spec_ = nullptr;
};

// kInvalid: malformed. The answers before that place have been taken.
Result<> read_answers(std::span<const std::string_view> message, absl::FunctionRef<void(const Answer&)> take);

}  // namespace capstan
