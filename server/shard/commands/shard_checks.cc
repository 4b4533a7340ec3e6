#include "server/shard/commands/shard_checks.h"

#include <utility>

#include "server/replication/anti_entropy.h"
#include "server/shard/transactions/branch_messages.h"
#include "server/table/command_info.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace checks {
namespace {

std::optional<Objection> refuse_with(std::string_view error) {
  if (error.empty()) return std::nullopt;
  return Objection{.error = std::string(error)};
}

std::optional<Objection> retry_if(bool condition, Outcome outcome) {
  if (!condition) return std::nullopt;
  return Objection{outcome};
}

bool lacks_space_for_copy(const ShardState& shard, const BranchRequest& request) {
  const auto stores_copy = [](const auto& call) { return (call.spec->flags & kWrite) != 0 && !call.guests.empty(); };
  return std::ranges::any_of(request.calls, stores_copy) &&
         (shard.lacks_space() || request.bytes() > shard.journal->space().max_copy_bytes());
}

template <typename... Checks>
std::optional<Objection> first_objection(List<Checks...>, CheckPoint point, const Context& on,
                                         const CheckedRequest& request) {
  std::optional<Objection> objection;
  const auto objects = [&]<typename Check>(Check) {
    if ((Check::kPoints & point) != 0 && Check::active(on, request)) objection = Check::object(on, request);
    return objection.has_value();
  };
  return (... || objects(Checks())) ? std::move(objection) : std::nullopt;
}

}  // namespace

std::optional<Objection> FullDisk::object(const Context&, const CheckedRequest&) { return refuse_with(kDiskFullError); }

std::optional<Objection> LongRead::object(const Context& on, const CheckedRequest& request) {
  const Call& call = *request.call;
  Evaluation& evaluation = on.records.evaluation();
  if (call.state != nullptr && *call.state && (*call.state)->holds_locks()) return std::nullopt;
  // A write without keys, such as FLUSHALL, may change all of them.
  if (!has_keys(*call.spec))
    return retry_if(evaluation.locks().delays_write(LockTarget::everything()), Outcome::kAgain);
  bool waits = false;
  for_each_key(*call.spec, call.args, [&](size_t i) {
    const KeyRef key = call.key(i);
    waits |= evaluation.locks().delays_write(key);
  });
  return retry_if(waits, Outcome::kAgain);
}

std::optional<Objection> Standby::object(const Context& on, const CheckedRequest& request) {
  const bool awaits_copy = !request.has(kChangeFeed) && request.can_wait && on.lock_gate.blocks_all();
  return awaits_copy ? Objection{Outcome::kWait} : refuse_with(on.feed.target().refusal(*request.call->spec));
}

std::optional<Objection> UnfinishedImport::object(const Context&, const CheckedRequest& request) {
  Call& call = *request.call;
  call.eval().rows().read_at_once(true);
  const std::string_view error = import_refusal(call);
  call.eval().rows().read_at_once(!request.can_wait);
  return refuse_with(error);
}

std::optional<Objection> Repetition::object(const Context& on, const CheckedRequest& request) {
  using Kind = RememberedReplies::Recall::Kind;
  RememberedReplies::Recall recall = on.replies.recall(request.identity);
  if (recall.is_claim() && request.call != nullptr && request.has(kBlocking)) return std::nullopt;  // after a merge
  if (recall.kind == Kind::kRepeated) return Objection{.first_reply = std::move(recall.first)};
  if (recall.kind == Kind::kRefused) return refuse_with(recall.error);
  return retry_if(recall.kind == Kind::kMustFetch, Outcome::kFetch);
}

// RENAME copies its key. A restore's or standby's batches add data, but the feed's short commands may free space.
std::optional<Objection> DiskReserve::object(const Context& on, const CheckedRequest& request) {
  if (request.branch && lacks_space_for_copy(on.shard, *request.branch)) return refuse_with(kDiskReserveError);
  const auto is_batch = [](std::string_view word) { return word.size() > 4096; };
  const Call* const call = request.call;
  const bool copies = call != nullptr && (call->spec->is(kMovesKey) ||
                                          (request.has(kChangeFeed) && std::ranges::any_of(call->args, is_batch)));
  return refuse_with(copies || on.records.reserve_refuses(request.flags) ? kDiskReserveError : "");
}

std::optional<Objection> OutOfMemory::object(const Context&, const CheckedRequest& request) {
  if (request.branch) return refuse_with(request.branch->denies_oom ? kOutOfMemoryError : "");
  if (!request.has(kDenyOom)) return std::nullopt;
  std::string error(request.call == nullptr ? kExecAbortPrefix : "");
  return refuse_with(error.append(kOutOfMemoryError));
}

std::optional<Objection> TooFewReplicas::object(const Context&, const CheckedRequest& request) {
  const auto is_refused = [](const BranchCall& call) { return needs_min_replicas(*call.spec); };
  if (request.branch)
    return refuse_with(std::ranges::any_of(request.branch->calls, is_refused) ? kNoReplicasError : "");
  if (request.call == nullptr) return refuse_with(std::string(kExecAbortPrefix).append(kNoReplicasError));
  return refuse_with(needs_min_replicas(*request.call->spec) ? kNoReplicasError : "");
}

std::optional<Objection> LockedKey::object(const Context& on, const CheckedRequest& request) {
  const Call& call = *request.call;
  const bool strong = request.level == Level::kStrong;
  if (request.has(kChangeFeed)) return std::nullopt;
  const auto is_locked = [&](std::string_view name) {
    return !name.empty() && on.lock_gate.blocks(KeyRef(kSessionDatabase, name), strong, LockMode::kExclusive);
  };
  const bool id_is_locked =
      call.once != nullptr && request.can_wait && (is_locked(call.once->client) || is_locked(call.once->shared_name()));
  return retry_if(id_is_locked || on.lock_gate.blocks(*call.spec, call, strong), Outcome::kWait);
}

std::optional<Objection> DamagedKey::object(const Context& on, const CheckedRequest& request) {
  if (!request.can_wait || request.level != Level::kStrong || !on.shard.member) return std::nullopt;
  return retry_if(on.shard.member->anti_entropy().self_repair().hand_over(boot_ns()), Outcome::kAgain);
}

}  // namespace checks

std::optional<Objection> ShardChecks::check(CheckPoint point, const CheckedRequest& request) const {
  return checks::first_objection(checks::CheckList(), point, context_, request);
}

}  // namespace capstan
