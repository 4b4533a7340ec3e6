#include "server/feed/standby_steps.h"

#include <algorithm>
#include <utility>

#include "formats/rdb/import_state.h"
#include "server/commands/data/dump/import_marks.h"
#include "server/feed/feed_call.h"
#include "server/feed/standby_store.h"
#include "server/feed/target_commands.h"

namespace capstan::backup {
namespace {

// A damaged key must not prevent a promotion.
bool standby_has_held_ttls(Evaluation& evaluation, const TargetState& target) try {
  return target.role == TargetState::Role::kStandby &&
         evaluation.keyspace().expiry().any_between(rdb::held_range_start_ms(0),
                                                    rdb::held_range_start_ms(rdb::kHeldRanges));
} catch (const lmdb_store::DamagedData&) {
  return false;
}

struct StepArguments {
  uint64_t copy_id = 0;
  bool held_ttls = false;
  bool over_limit = false;
};

std::optional<StepArguments> parse_step_arguments(const Call& call, bool takes_flags) {
  const int64_t copy_id = resp::parse_integer(call.args[4]).value_or(-1);
  if (copy_id < 0) return std::nullopt;
  StepArguments arguments{static_cast<uint64_t>(copy_id)};
  for (const std::string_view flag : call.args.subspan(5)) {
    if (!takes_flags || (flag != kHeldTtlsFlag && flag != kOverLimitFlag)) return std::nullopt;
    (flag == kHeldTtlsFlag ? arguments.held_ttls : arguments.over_limit) = true;
  }
  return arguments;
}

// Each step returns an error for the client, or nothing.
class StandbySteps {
 public:
  StandbySteps(Evaluation& evaluation, TargetState& target, StandbyStore& store, StepArguments arguments)
      : evaluation_(evaluation), target_(target), store_(store), arguments_(arguments) {}

  std::string_view status() { return {}; }

  std::string_view abort() {
    if (named_ && copy_.phase == Phase::kDecided) store_.discard();
    return {};
  }

  std::string_view hold() {
    if (!named_ || (copy_.phase != Phase::kComplete && copy_.phase != Phase::kDecided)) return {};
    copy_.phase = Phase::kInstalling;
    target_.loading = true;
    return {};
  }

  // A batch is imported into the applied state, so the previous one must have committed.
  std::string_view install() {
    if (!copy_.is_installing() || evaluation_.saw_pending()) return {};
    if (copy_.installed_pieces < copy_.pieces) store_.install_some();
    if (copy_.phase == Phase::kInstallingAlone && copy_.installed_pieces == copy_.pieces) adopt_copy();
    return {};
  }

  std::string_view open() {
    if (!named_ || copy_.phase != Phase::kInstalling) return {};
    if (copy_.installed_pieces < copy_.pieces) return kInstallingError;
    adopt_copy();
    return {};
  }

  // The end of a restore is no promotion: the shard refuses links only if it was a standby or did so before.
  std::string_view fence() {
    state_.promoted |= target_.role != TargetState::Role::kRestore;
    if (target_.role == TargetState::Role::kStandby && target_.loader != 0) state_.fenced_loader = target_.loader;
    target_.loader = 0;
    return {};
  }

  std::string_view unfence() {
    if (!state_.is_fenced(target_)) return {};
    state_.promoted = false;
    target_.loader = std::exchange(state_.fenced_loader, 0);
    return {};
  }

  std::string_view promote() {
    const bool is_standby = target_.role == TargetState::Role::kStandby;
    std::vector<std::string_view> marks;
    if ((arguments_.held_ttls && is_standby) || standby_has_held_ttls(evaluation_, target_))
      marks.push_back(rdb::kPromotedWithHeldTtls);
    if (arguments_.over_limit && is_standby) marks.push_back(rdb::kPromotedOverLimit);
    const std::string_view error = make_writable();
    if (error.empty()) add_stopped_imports(evaluation_, marks);
    return error;
  }

  std::string_view make_writable() {
    if (target_.loader != 0 || (target_.role == TargetState::Role::kStandby && !state_.promoted))
      return "ERR another process has just changed the target";
    if (copy_.is_handed_over()) return kInstallingError;
    store_.discard();
    state_.weak_records = 0;
    state_.fenced_loader = 0;
    target_ = {};
    return {};
  }

  // A link would take the data of an unfinished restore or import for worthless, and delete it before its copy.
  std::string_view demote() {
    if (target_.role == TargetState::Role::kRestore)
      return "ERR a restore is unfinished; repeat it, or end it with CAPSTAN PROMOTE FORCE";
    if (has_import_marks(evaluation_)) return "ERR an import is unfinished; end it with capstan-admin import --finish";
    if (copy_.is_handed_over()) return kInstallingError;
    store_.discard();
    state_ = {.weak_records = applied_weak_records(evaluation_.keyspace())};
    const bool was_primary = target_.role == TargetState::Role::kPrimary;
    target_ = {.role = TargetState::Role::kStandby,
               .loading = target_.loading,
               .source_time_ms = was_primary ? evaluation_.now_ms() : target_.source_time_ms};
    return {};
  }

  // A link waits at the shard as it does during a promotion, so nothing replaces the data.
  std::string_view demote_and_fence() {
    const std::string_view error = demote();
    return error.empty() ? fence() : error;
  }

 private:
  using Phase = StagedCopy::Phase;

  void adopt_copy() {
    target_.loading = copy_.cursors.empty();
    target_.source_time_ms = copy_.source_time_ms;
    target_.cursors = copy_.cursors;
    state_.weak_records = copy_.weak_records;
    store_.discard();
  }

  Evaluation& evaluation_;
  TargetState& target_;
  StandbyStore& store_;
  StandbyState& state_ = store_.state();
  StagedCopy& copy_ = state_.copy;
  const StepArguments arguments_;
  const bool named_ = copy_.id == arguments_.copy_id;
};

struct NamedStep {
  std::string_view name;
  std::string_view (StandbySteps::*run)();
};

constexpr NamedStep kSteps[] = {
    {"status", &StandbySteps::status},
    {"abort", &StandbySteps::abort},
    {"hold", &StandbySteps::hold},
    {"install", &StandbySteps::install},
    {"open", &StandbySteps::open},
    {"fence", &StandbySteps::fence},
    {"unfence", &StandbySteps::unfence},
    {"promote", &StandbySteps::promote},
    {"demote", &StandbySteps::demote},
    {"inspect", &StandbySteps::status},
    {"close", &StandbySteps::demote_and_fence},
};

}  // namespace

Outcome feed_standby(Call& call, FeedControl& control) {
  Evaluation& evaluation = call.eval();
  const auto named = [&](const NamedStep& step) { return step.name == call.args[3]; };
  const NamedStep* const step = std::find_if(std::begin(kSteps), std::end(kSteps), named);
  const bool promotes = call.args[3] == "promote";
  const std::optional<StepArguments> arguments = parse_step_arguments(call, promotes);
  if (step == std::end(kSteps) || !arguments) return reply_error(call, kMalformedArgument);
  StandbyStore store(evaluation);
  if (!store.load() || (promotes && !import_marks_are_resident(evaluation))) return Outcome::kFetch;
  if (step->name == "install" && evaluation.locks().any_held() &&
      evaluation.locks().delays_write(LockTarget::everything()))
    return Outcome::kAgain;
  const std::string before = to_bytes(control.target);
  StandbySteps steps(evaluation, control.target, store, *arguments);
  if (const std::string_view error = (steps.*step->run)(); !error.empty()) return reply_error(call, error);
  store.save();
  if (to_bytes(control.target) != before) write_control(call, control);
  StandbyStatus status = store.status(control.target);
  status.has_held_ttls = step->name == "inspect" && standby_has_held_ttls(evaluation, control.target);
  call.reply().bulk(to_bytes(status));
  return Outcome::kDone;
}

}  // namespace capstan::backup
