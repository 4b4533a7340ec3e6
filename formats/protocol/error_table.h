// What each error reply means: its cause, whether the command took effect, and whether clients retry it. Replies travel
// between workers and nodes as RESP, so they are classified by their text. A test compares the table with
// docs/reference/errors.md.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>

namespace capstan {

// The refusal of min-replicas-to-write.
inline constexpr std::string_view kNoReplicasError = "NOREPLICAS Not enough good replicas to write.";
inline constexpr std::string_view kExecAbortPrefix = "EXECABORT Transaction discarded because of: ";
// The command's own error follows.
inline constexpr std::string_view kUncertainPipelinePrefix =
    "UNCERTAIN a later write of this pipeline may take effect, although this command failed: ";

struct ErrorClass {
  enum class Cause : uint8_t {
    kRequest,      // the command or its data: a repetition fails in the same way
    kMemory,       // maxmemory is reached
    kLoading,      // the data are not ready yet
    kServerState,  // disk, load or role
    kReplicas,     // too few replicas are up to date
    kQuorum,       // too few replicas have answered
    kShardDown,    // the shard has no leader, or no reachable replica
    kInterrupted,  // by a change of leader or a lock: an immediate repetition may succeed
  };
  enum class Retry : uint8_t { kNever, kByLibraries };  // whether client libraries repeat the request by themselves
  enum class Effect : uint8_t { kNone, kApplied, kUnknown };
  // Names the errors that some code treats differently from others with the same cause.
  enum class Reason : uint8_t {
    kOther,
    kInvalid,
    kPermission,
    kConflict,
    kMissingScript,
    kClosedShard,  // it is a standby, is being loaded, or has too few replicas for a write
    kFullDisk,
    kOverload,
  };

  std::string_view first_words;  // the code, and more if the code has several meanings
  int http_status = 503;         // proxies and clients retry a 503, so it is only for errors without an effect
  Cause cause = Cause::kRequest;
  Retry retry = Retry::kNever;
  Effect effect = Effect::kNone;
  Reason reason = Reason::kOther;
  std::string_view marker = {};  // further text that the error must contain

  bool is_retried() const { return retry == Retry::kByLibraries; }
  bool is_temporary_refusal() const { return cause != Cause::kRequest && effect == Effect::kNone; }
  bool is_unavailability() const { return cause >= Cause::kReplicas; }
  bool is_lack_of_capacity() const { return reason == Reason::kOverload || reason == Reason::kFullDisk; }
  bool interrupts_pipeline() const { return cause >= Cause::kShardDown; }
};

// The class of the errors that the table lacks, and of the replies that are no errors.
inline constexpr ErrorClass kUnlistedError;

std::span<const ErrorClass> error_table();
// Returns the first row that matches. `message` begins with its code.
const ErrorClass& classify_error(std::string_view message);
inline const ErrorClass& classify_reply(std::string_view reply) {
  return reply.starts_with('-') ? classify_error(reply.substr(1)) : kUnlistedError;
}
// Returns the error that has discarded a transaction, or any other message as it is.
std::string_view without_exec_abort(std::string_view message);
// Whether the first of these replies refuses a request that may succeed later. A script can return any error after a
// write, so this alone does not prove that there was no effect.
bool is_refusal_reply(std::string_view replies);

// Returns the message as a reply, which is the same in RESP2 and RESP3.
std::string encode_error(std::string_view message);

}  // namespace capstan
