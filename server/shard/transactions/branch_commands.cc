#include "server/shard/transactions/branch_commands.h"

#include "server/shard/commands/remembered_replies.h"
#include "server/shard/transactions/key_copy.h"

namespace capstan {
namespace {

Outcome reply_result(Call& call, std::string_view result) {
  call.reply().raw("+");
  call.reply().raw(result);
  return Outcome::kDone;
}

Outcome only_lock(Call& call) { return reply_result(call, {}); }

Outcome read_digest(Call& call) {
  call.eval().lookups().without_use();
  std::string digest;
  Encoder(digest).u64(call.eval().keys().digest(call.key(1)));
  return reply_result(call, digest);
}

Outcome copy_for_guest(Call& call) {
  const std::optional<std::string> copy = copy_whole_key(call.eval(), call.key(1));
  return copy ? reply_result(call, *copy) : reply_error(call, kCopyTooLargeError);
}

// Even an error depends on the key's type, so that is decided first.
Outcome peek_for_guest(Call& call) {
  Evaluation& evaluation = call.eval();
  evaluation.keys().kind(call.key(1));
  if (evaluation.conflicts().refused()) return Outcome::kDone;
  if (evaluation.conflicts().has_outcome()) evaluation.version_editor().finish_command();
  const std::optional<std::string> copy = copy_whole_key(evaluation, call.key(1));
  const bool undecided = !evaluation.conflicts().take_fixes().empty();
  if (!copy) return reply_error(call, kCopyTooLargeError);
  call.reply().raw(undecided ? kUndecidedPrefix : "+");
  call.reply().raw(*copy);
  return Outcome::kDone;
}

Outcome sample_for_guest(Call& call) {
  return reply_result(call, copy_key_sample(call.eval(), call.key(1), call.args[2]));
}

Outcome claim_id(Call& call) {
  Decoder numbers(call.args[2]);
  const RequestId id{std::string(call.args[1]), numbers.u64()};
  const RequestIdentity identity{&id, numbers.u64(), call.writer->protocol()};
  RememberedReplies replies(call.eval());
  const RememberedReplies::Recall recall = replies.recall(identity);
  if (recall.kind == RememberedReplies::Recall::Kind::kNew)
    replies.remember(identity, {.reply = std::string(kClaimedReply)});
  if (recall.kind == RememberedReplies::Recall::Kind::kRepeated && !recall.is_claim())
    return reply_result(call, kRememberedPrefix + recall.first.encode());
  return reply_result(call, recall.error);
}

constexpr CommandSpec branch_row(std::string_view name, int arity, uint32_t flags, CommandFunction run) {
  return {.name = name,
          .arity = arity,
          .flags = flags,
          .traits = run == only_lock ? uint64_t{kIgnoresElements} : 0,
          .keys = {1, arity < 0 ? -1 : 1, 1},
          .scope = Scope::kShard,
          .run = run};
}

}  // namespace

// No command of the table has a space in its name.
constexpr CommandSpec kLockKeys = branch_row(" lock", -2, kWrite, only_lock);
constexpr CommandSpec kShareKeys = branch_row(" share", -2, 0, only_lock);
constexpr CommandSpec kReadDigest = branch_row(" digest", 2, 0, read_digest);
constexpr CommandSpec kCopyKey = branch_row(" copy", 2, kReadonly, copy_for_guest);
constexpr CommandSpec kPeekKey = branch_row(" peek", 2, kReadonly, peek_for_guest);
constexpr CommandSpec kTakeKey = branch_row(" take", 2, kWrite, copy_for_guest);
constexpr CommandSpec kSampleKey = branch_row(" sample", 3, kWrite, sample_for_guest);
constexpr CommandSpec kClaimId = branch_row(" claim", 3, kWrite, claim_id);

uint64_t digest_in(std::string_view reply) {
  return reply.starts_with('+') ? Decoder(reply.substr(1)).u64() : UINT64_MAX;
}

const CommandSpec* find_branch_command(std::string_view name) {
  if (!name.starts_with(' ')) return nullptr;
  for (const CommandSpec* const spec :
       {&kLockKeys, &kShareKeys, &kReadDigest, &kCopyKey, &kPeekKey, &kTakeKey, &kSampleKey, &kClaimId}) {
    if (spec->name == name) return spec;
  }
  return nullptr;
}

bool runs_in_branch(const CommandSpec& spec) {
  if (spec.run == nullptr || spec.is(kInvokesScript) || (spec.flags & kChangeFeed) != 0) return false;
  return spec.scope != Scope::kConnection || is_publication(spec);
}

}  // namespace capstan
