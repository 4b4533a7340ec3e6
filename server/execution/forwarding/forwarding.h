// How a task travels to the node that leads its shard (if weak: that has a replica), and its outcome back, over the
// links between nodes (cluster/net/links.h). RESP arrays of bulk strings; numbers are decimal:
//
//   call 1 <id> <client> <shard> <level> <protocol> <timeout ms> [once <client's own id> <serial>]
//                                                [import <id>] [default] [optional]
//                                                [after <token>] [maxage <ms>] [w <quorum>] [r <quorum>] [seen <clock>]
//                                                [maxreply <bytes>] [notouch] [trace <traceparent>] [chain <id>]
//                                                [caller <user> <permissions> <client info> | user <user>]
//                                                [blocked <ms that it has waited for elements> [resume <point>]]
//                                                [reach <flags>] [probe <ms that its command has waited>]
//                                                [covered <n> (<first slot> <end>)ⁿ] (earlier <shard> <clock>)…
//                                                (runid <first> <commands> <is MULTI> <client> <serial> <hash>)…
//                                                [ticket <caller> <number> <term> <follows calls>
//                                                [lost <since> <since term>] [reads <Run::lone_reads>]]
//                                                then one of
//                                                command <database> <name> <word>…
//                                                exec <n> (<database> <key> <digest>)ⁿ (<database> <name> <m> <word>ᵐ)…
//                                                watch (<database> <key>)…
//                                                holders <index>
//                                                branch <BranchRequest>
//                                                step <whether it imports> <TransferRequest>
//   answer 1 <id> done <weight> <seen> <reply>                     of a command
//   answer 1 <id> done <weight> <seen> <replies> aborted|refused   of EXEC; or [instead <error>] <end of a reply>…
//   answer 1 <id> done <weight> <seen> <reply> <digest>…           of WATCH
//   answer 1 <id> done <weight> <seen> <reply> <index> <holders>   of WAIT
//   answer 1 <id> done 0 <seen> <error> refused                    of any call with an unknown command or option
//   answer 1 <id> spanned <positions> <weight> <seen> <reply> …    as done, of a transaction with locks
//   answer 1 <id> running <ms>                                     long work; the answer may take so much longer
//   answer 1 <id> decided                                          a run will commit; another answer will follow
//   answer 1 <id> spans                                            a weak script has to be sent again as a transaction
//   answer 1 <id> refused                                          does not lead or lacks the slots; not accepted
//   answer 1 <id> lost                                             the leader was deposed; ask the next one
//   answer 1 <id> notrun                                           a lost call had no effect; another answer follows
//   answer 1 <id> blocked [<resume point>]                         waits for elements; another answer will follow
//   unblock 1 <id> timeout|error|abandoned                         ends that, unless it has been served
//
// The flags of `reach` are 1: it may use other shards; 2: Task::spans; 4: it is tentative; 8: the client tracks keys;
// 16: its wait was unblocked with an error; 32: it is a run. A run and its answer have the form of EXEC.
// The serial of a token (once.h) is followed by its TTL in ms. `default` says that the client has named no timeout.
// `optional` says that a write may go on without its `r`, and needs Capability::kOptionalReads.
//
// The name is the command's own, whatever a node's rename-command makes of it; the words are the client's. `client`
// tells the calling node's clients apart: what one of them sends takes effect in its order.
//
// Any thread; no state.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string_view>

#include "base/result.h"
#include "resp/output_buffer.h"
#include "server/execution/task.h"
#include "server/replication/message_limits.h"

namespace capstan {

inline constexpr std::string_view kCallMessage = "call";
inline constexpr std::string_view kAnswerMessage = "answer";
inline constexpr std::string_view kUnblockMessage = "unblock";

// The other bits of a call's id name the worker that made it.
inline constexpr unsigned kCallNumberBits = 48;
inline unsigned calling_worker(uint64_t call) { return static_cast<unsigned>(call >> kCallNumberBits); }

// Returns nullptr if this node knows no such command for shards, or the arity does not fit.
const CommandSpec* find_forwarded_command(std::string_view name, size_t arguments, bool in_transaction = false);

// What a task's words take in a message, at most.
uint64_t forwarded_bytes(const Task& task);

// now_ms: the clock that the task's times are of.
void encode_call(uint64_t id, const Task& task, int64_t now_ms, resp::OutputBuffer& out);
// The task without its on_done; reply_to.client is the caller's client, reply_to.place the id. kInvalid: malformed.
// kNotFound: a command or option that this node does not know.
Result<std::unique_ptr<Task>> decode_call(std::span<const std::string_view> words, int64_t now_ms);

// Of a task that decode_call() made and that has run.
// seen: what the reply can show.
void encode_answer(const Task& task, std::string_view reply, uint64_t weight, const Clock& seen,
                   resp::OutputBuffer& out);
void encode_running(const Task& task, int64_t more_ms, resp::OutputBuffer& out);
void encode_blocked(const Task& task, resp::OutputBuffer& out);
// Answers a call for which decode_call() returned kNotFound with an error that names `node`, this node.
void encode_unsupported(std::string_view id, std::string_view node, resp::OutputBuffer& out);

struct Answer {
  enum class Outcome : uint8_t { kDone, kRefused, kBlocked, kRunning, kSpans, kDecided, kLost, kNotRun };
  uint64_t id = 0;
  Outcome outcome = Outcome::kDone;
  uint32_t more_ms = 0;  // of kRunning
  std::vector<std::pair<ShardId, Dot>> positions;
  uint64_t weight = 0;
  Clock seen;
  std::string_view reply;
  std::span<const std::string_view> more;
};
// An answer without a reply, such as kRefused, kSpans or kDecided.
void encode_notice(const Task& task, Answer::Outcome outcome, resp::OutputBuffer& out, std::string_view detail = {});
// Views into the words.
Result<Answer> decode_answer(std::span<const std::string_view> words);
// Puts what an answer says besides the reply into the task it answers. False: it does not fit the task.
[[nodiscard]] bool take_answer(const Answer& answer, Task& task);

struct UnblockRequest {
  uint64_t id = 0;  // of the call
  Unblock how = Unblock::kNo;
};
void encode_unblock(const UnblockRequest& request, resp::OutputBuffer& out);
Result<UnblockRequest> decode_unblock(std::span<const std::string_view> words);

}  // namespace capstan
