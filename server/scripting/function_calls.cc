#include "server/scripting/function_calls.h"

#include <algorithm>
#include <iterator>

namespace capstan::scripting {

void FunctionCalls::add(std::shared_ptr<VariableOrders> library, std::optional<int> checkpoint) {
  const uint64_t number = ++library->calls;
  calls_.push_back({std::move(library), number, checkpoint});
}

void FunctionCalls::take_from(FunctionCalls& later) {
  std::ranges::move(later.calls_, std::back_inserter(calls_));
  later.calls_.clear();
}

bool FunctionCalls::lacks_checkpoint() const {
  return std::ranges::any_of(calls_, [](const FunctionCall& call) { return !call.checkpoint; });
}

void FunctionCalls::keep() {
  for (const FunctionCall& call : calls_) {
    if (call.checkpoint) call.library->to_free.push_back(*call.checkpoint);
  }
  calls_.clear();
}

// If another request has called the library since, the checkpoint would undo that call too, and leave variables that
// contradict the keys. The initial values suit any state of the keys.
void FunctionCalls::undo() {
  for (; !calls_.empty(); calls_.pop_back()) {
    const FunctionCall& call = calls_.back();
    VariableOrders& library = *call.library;
    if (call.checkpoint) library.to_free.push_back(*call.checkpoint);
    if (call.checkpoint && call.number == library.calls) {
      library.to_restore.push_back(*call.checkpoint);
      --library.calls;
    } else {
      library.must_reload = true;
    }
  }
}

}  // namespace capstan::scripting
