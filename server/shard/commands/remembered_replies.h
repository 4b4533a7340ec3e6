// STRONG ID on a shard, for single commands and transactions alike: recognises a repeated request, and stores the reply
// of a new one in the request's own record. table/once.h has the rules and the format. Belongs to the shard's worker.
#pragma once

#include <optional>
#include <string>

#include "server/eval/evaluation.h"
#include "server/table/command.h"
#include "server/table/once.h"

namespace capstan {

struct RequestIdentity {
  const RequestId* id = nullptr;  // nullptr: the request has no ID
  uint64_t hash = 0;              // hash_command() of all its commands
  resp::Protocol protocol = resp::Protocol::kResp2;
};

// A transaction's reply is stored at its home shard. The other shards of its keys remember this instead.
inline constexpr std::string_view kClaimedReply = "-ERR another shard has the reply to the request with this ID\r\n";

// Whether the request, or one command of its transaction, was answered with a refusal. See is_refusal_reply().
bool has_refusal(const Remembered& result);

// What a request's hash starts from. The hash of an ID leaves the database out, as in the stored ones.
inline uint64_t hash_seed(const RequestId& id, Database database) { return id.is_token() ? database : 0; }

class RememberedReplies {
 public:
  struct Recall {
    enum class Kind : uint8_t {
      kNew,        // the request is to be executed
      kRepeated,   // `first` is its reply
      kRefused,    // `error` is its reply
      kMustFetch,  // RowReader::missing() have to be fetched
    };
    Kind kind;
    std::string error = {};
    Remembered first = {};

    // The shard knows the request only through a claim. A blocking command leaves its claims before it waits, so it has
    // had no effect unless a shard of its keys has a real reply.
    bool is_claim() const { return kind == Kind::kRepeated && first.reply == kClaimedReply; }
  };

  // `evaluation` outlives the object.
  explicit RememberedReplies(Evaluation& evaluation) : evaluation_(evaluation) {}

  // Precondition of both: the request has an ID, and its record has begun.
  Recall recall(const RequestIdentity& request);
  // Fills in the serial, the hash and the protocol of `reply`.
  void remember(const RequestIdentity& request, Remembered reply);
  // Remembers no refusal that had no effect, so that a repetition runs. Precondition: the request uses one shard.
  void remember_unless_refused(const RequestIdentity& request, Remembered reply);
  // Takes over what another shard remembers of a client, unless this one knows more.
  void merge(std::string_view client, std::string_view encoded);

 private:
  Recall look_up(const RequestIdentity& request);
  void store(std::string_view client, const Remembered& reply);

  Evaluation& evaluation_;
};

}  // namespace capstan
