#include "server/shard/transactions/branch_commands.h"

#include "server/shard/commands/remembered_replies.h"
#include "server/shard/transactions/exported_result.h"
#include "server/shard/transactions/key_copy.h"
#include "server/shard/transactions/open_branch.h"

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

// Without `decides`, the siblings that the copy has met stay.
Outcome reply_copy(Call& call, std::string_view copy, bool decides) {
  const bool undecided = !decides && !call.eval().conflicts().take_fixes().empty();
  call.reply().raw(undecided ? kUndecidedPrefix : "+");
  call.reply().raw(copy);
  return Outcome::kDone;
}

// A larger collection takes longer to copy than the further rounds that avoid it.
size_t whole_copy_bytes(const Call& call) {
  constexpr size_t kMaxBytes = 16 << 10;
  if (call.nested_state == nullptr || call.spec == &kCopyKey) return kMaxCopiedBytes;
  return call.bulk_threshold == 0 ? kMaxBytes : std::min(kMaxBytes, call.bulk_threshold * kCopiedElementBytes);
}

// Even an error depends on the key's type, so that is decided first.
Outcome copy_for_guest(Call& call) {
  Evaluation& evaluation = call.eval();
  const ElementKind kind = evaluation.keys().kind(call.key(1)).value_or(ElementKind::kString);
  if (evaluation.conflicts().refused()) return Outcome::kDone;
  if (evaluation.conflicts().has_outcome()) evaluation.version_editor().finish_command();
  const size_t max_bytes = whole_copy_bytes(call);
  if (const std::optional<std::string> copy = copy_whole_key(evaluation, call.key(1), max_bytes))
    return reply_copy(call, *copy, call.spec != &kPeekKey);
  evaluation.conflicts().reset();
  if (kind == ElementKind::kString || max_bytes == kMaxCopiedBytes) return reply_error(call, kCopyTooLargeError);
  std::string reply(kLargePrefix);
  Encoder(reply).varint(evaluation.collections().find(call.key(1), kind).size);
  call.reply().raw(reply);
  return Outcome::kDone;
}

Outcome copy_piece(Call& call) {
  constexpr uint64_t kMaxElements = 8192;
  const uint64_t count =
      call.bulk_threshold == 0 ? kMaxElements : std::min<uint64_t>(call.bulk_threshold, kMaxElements);
  uint64_t cursor = Decoder(call.args[2]).u64();
  const std::string piece = copy_key_piece(call.eval(), call.key(1), count, cursor);
  std::string reply;
  Encoder(reply).u64(cursor);
  return reply_copy(call, reply + piece, call.spec == &kCopyPiece);
}

Branch& branch_of(Call& call) { return static_cast<OpenBranch*>(call.eval().branch())->branch(); }

Outcome add_to_guest(Call& call) {
  auto& guests = branch_of(call).large_guests;
  const std::string name(call.args[1]);
  if (Decoder(call.args[2]).u64() == 0) guests.erase(name);
  if (!guests[name].add(call.eval(), call.args[3])) return Outcome::kWait;
  uint64_t bytes = 0;
  for (const auto& each : guests) bytes += each.second.memory_bytes();
  call.eval().memory().details().guest_bytes = bytes;
  call.eval().memory().poll();
  return reply_result(call, {});
}

Outcome store_exported_result(Call& call) {
  std::optional<ExportedResult> part = ExportedResult::decode(call.args[2]);
  const bool stored = part && branch_of(call).bulk_writes.receive(std::move(*part), call.key(1), call.eval());
  return stored ? reply_result(call, {}) : reply_error(call, kMalformedCopyError);
}

Outcome sample_for_guest(Call& call) {
  return reply_result(call, copy_key_sample(call.eval(), call.key(1), call.args[2]));
}

Outcome claim_id(Call& call) {
  Decoder numbers(call.args[2]);
  RequestId id{std::string(call.args[1]), numbers.u64()};
  const RequestIdentity identity{&id, numbers.u64(), call.writer->protocol()};
  if (id.is_token()) id.ttl_ms = numbers.u32();
  RememberedReplies replies(call.eval());
  const RememberedReplies::Recall recall = replies.recall(identity);
  if (recall.kind == RememberedReplies::Recall::Kind::kNew) {
    replies.remember(identity, {.reply = std::string(kClaimedReply)});
  } else if (call.spec == &kClaimNewId) {
    return reply_error(call, kRunReturnedError);
  }
  if (recall.kind == RememberedReplies::Recall::Kind::kRepeated && !recall.is_claim())
    return reply_result(call, kRememberedPrefix + recall.first.encode());
  return reply_result(call, recall.error);
}

Outcome remember_reply(Call& call) {
  RememberedReplies(call.eval()).merge(call.args[1], call.args[2]);
  call.eval().lookups().take();  // this is not a user's key
  return reply_result(call, {});
}

}  // namespace

// No command of the table has a space in its name.
constexpr CommandSpec kLockKeys = {.name = " lock",
                                   .arity = -2,
                                   .flags = kWrite,
                                   .traits = kIgnoresElements,
                                   .keys = {1, -1, 1},
                                   .scope = Scope::kShard,
                                   .run = only_lock};
constexpr CommandSpec kShareKeys = {.name = " share",
                                    .arity = -2,
                                    .traits = kIgnoresElements,
                                    .keys = {1, -1, 1},
                                    .scope = Scope::kShard,
                                    .run = only_lock};
constexpr CommandSpec kReadDigest = {
    .name = " digest", .arity = 2, .keys = {1, 1, 1}, .scope = Scope::kShard, .run = read_digest};
constexpr CommandSpec kCopyKey = {
    .name = " copy", .arity = 2, .flags = kReadonly, .keys = {1, 1, 1}, .scope = Scope::kShard, .run = copy_for_guest};
constexpr CommandSpec kPeekKey = {
    .name = " peek", .arity = 2, .flags = kReadonly, .keys = {1, 1, 1}, .scope = Scope::kShard, .run = copy_for_guest};
constexpr CommandSpec kTakeKey = {
    .name = " take", .arity = 2, .flags = kWrite, .keys = {1, 1, 1}, .scope = Scope::kShard, .run = copy_for_guest};
constexpr CommandSpec kSampleKey = {
    .name = " sample", .arity = 3, .flags = kWrite, .keys = {1, 1, 1}, .scope = Scope::kShard, .run = sample_for_guest};
constexpr CommandSpec kCopyPiece = {
    .name = " copy piece", .arity = 3, .keys = {1, 1, 1}, .scope = Scope::kShard, .run = copy_piece};
constexpr CommandSpec kPeekPiece = {
    .name = " peek piece", .arity = 3, .keys = {1, 1, 1}, .scope = Scope::kShard, .run = copy_piece};
constexpr CommandSpec kAddToGuest{.name = " guest", .arity = 4, .scope = Scope::kShard, .run = add_to_guest};
constexpr CommandSpec kStoreResult = {.name = " store",
                                      .arity = 3,
                                      .flags = kWrite | kDenyOom,
                                      .keys = {1, 1, 1},
                                      .scope = Scope::kShard,
                                      .run = store_exported_result};
constexpr CommandSpec kClaimId = {
    .name = " claim", .arity = 3, .flags = kWrite, .keys = {1, 1, 1}, .scope = Scope::kShard, .run = claim_id};
constexpr CommandSpec kClaimNewId = {
    .name = " claim new", .arity = 3, .flags = kWrite, .keys = {1, 1, 1}, .scope = Scope::kShard, .run = claim_id};
constexpr CommandSpec kRememberReply = {
    .name = " remember", .arity = 3, .flags = kWrite, .keys = {1, 1, 1}, .scope = Scope::kShard, .run = remember_reply};

uint64_t digest_in(std::string_view reply) {
  return reply.starts_with('+') ? Decoder(reply.substr(1)).u64() : UINT64_MAX;
}

const CommandSpec* find_branch_command(std::string_view name) {
  if (!name.starts_with(' ')) return nullptr;
  for (const CommandSpec* const spec :
       {&kLockKeys, &kShareKeys, &kReadDigest, &kCopyKey, &kPeekKey, &kTakeKey, &kSampleKey, &kClaimId, &kCopyPiece,
        &kPeekPiece, &kAddToGuest, &kStoreResult, &kClaimNewId, &kRememberReply}) {
    if (spec->name == name) return spec;
  }
  return nullptr;
}

bool runs_in_branch(const CommandSpec& spec) {
  if (spec.run == nullptr || spec.is(kInvokesScript) || (spec.flags & kChangeFeed) != 0) return false;
  return spec.scope != Scope::kConnection || is_publication(spec);
}

}  // namespace capstan
