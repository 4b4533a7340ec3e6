#include "server/commands/data/common/slicing.h"

#include <utility>

#include "server/table/call.h"

namespace capstan {

bool must_fetch_first(Call& call, absl::FunctionRef<lmdb_store::WantedRows()> plan) {
  RowReader& rows = call.eval().rows();
  if (call.state == nullptr || *call.state || !rows.reads_ahead() || !rows.request_all(plan())) return false;
  *call.state = std::make_unique<CommandState>();
  return true;
}

void visit_run(Call& call, const KeyRef& key, const ElementRun& run, absl::FunctionRef<void(const Element&)> visit) {
  uint64_t left = run.count;
  if (left == 0) return;
  call.eval().collections().walk(key, run.rank, run.backwards, [&](const Element& element) {
    visit(element);
    return --left > 0;
  });
}

bool is_ready_for_slices(Evaluation& evaluation, const KeyRef& key) {
  return evaluation.branch() != nullptr ? evaluation.dependencies().peek_pending(key.database, key.name) == nullptr
                                        : evaluation.keys().is_applied(key);
}

bool SourceGuard::lock(Evaluation& evaluation, const KeyRef& key) {
  if (evaluation.branch() != nullptr) return true;  // the branch has locked it
  locks_.push_back(evaluation.locks().try_lock(key, LockMode::kShared, evaluation.log().agreed()));
  if (locks_.back()) return true;
  locks_.clear();
  return false;
}

bool SourceGuard::begins_attempt(uint64_t digest) {
  if (std::exchange(digest_, digest) == digest) return false;
  ++attempts_;
  discard_fixes();
  return true;
}

void SourceGuard::pause(Evaluation& evaluation) {
  finish(evaluation);
  fixes_ = evaluation.conflicts().take_fixes();
}

void SourceGuard::finish(Evaluation& evaluation) { evaluation.conflicts().restore_fixes(std::exchange(fixes_, {})); }

}  // namespace capstan
