// What an error reply means to a tool. This is the only place where the tools look at the texts of errors.
#pragma once

#include <cstdint>
#include <stdexcept>
#include <string>
#include <string_view>

namespace capstan::tools {

enum class ErrorKind : uint8_t {
  kInvalid,    // the command or its data: a repetition fails in the same way
  kTemporary,  // no leader, too few replicas, overload: a repetition may succeed
  kDenied,     // the user may not run the command
  kKeyDenied,  // the user may run the command, but not on this key
  kUnauthenticated,
  kUnsupported,  // the server, or a node of an earlier release, lacks the command or one of its options
  kUpgrading,    // a new cluster of 0.8 has not agreed on its protocol version yet
  kLoading,
  kTooManyClients,
  kReadOnly,
  kNoReplicas,  // min-replicas-to-write
  kDiskFull,
  kOutOfMemory,
  kDamaged,
  kWrongType,
  kKeyExists,
  kRedirected,
  kNoScript,
  kOtherTransfer,  // another split or merge is running
  kNoSuchShard,
  kGap,         // the feed no longer has the next changes
  kOlderState,  // the reader's cursor is ahead of the feed
  kOtherCluster,
  kPromoted,
  kSuperseded,  // another process has taken over an import or an export
  kDisturbed,   // the target of an export has restarted, or others have changed it
  kIncomplete,  // a batch of an export has failed halfway
};

// `message` begins with its code.
ErrorKind kind_of_error(std::string_view message);

struct ReplyError : std::runtime_error {
  explicit ReplyError(std::string_view reply) : ReplyError(std::string(reply), kind_of_error(reply)) {}
  // For a message that has more than the reply.
  ReplyError(const std::string& message, ErrorKind of_reply) : runtime_error(message), kind(of_reply) {}

  template <typename... Kinds>
  bool is(Kinds... kinds) const {
    return ((kind == kinds) || ...);
  }
  bool is_denial() const { return is(ErrorKind::kDenied, ErrorKind::kKeyDenied); }
  // Whether the request needs more memory than the server can give to one. It has had no effect.
  bool is_too_large() const { return std::string_view(what()).starts_with("ERR request too large"); }
  // Whether the same command may succeed soon, perhaps at another node.
  bool is_transient() const {
    return is(ErrorKind::kTemporary, ErrorKind::kUpgrading, ErrorKind::kLoading, ErrorKind::kTooManyClients,
              ErrorKind::kNoReplicas);
  }

  ErrorKind kind;
};

// Whether the exception is a ReplyError of that kind.
inline bool is_reply_error(const std::exception& error, ErrorKind kind) {
  const auto* const reply = dynamic_cast<const ReplyError*>(&error);
  return reply != nullptr && reply->is(kind);
}

}  // namespace capstan::tools
