// Replies with any number of a collection's elements, one slice per loop iteration (slicing.h).
#pragma once

#include <absl/functional/function_ref.h>

#include "server/commands/data/common/slicing.h"

namespace capstan {

// `write_head` writes what precedes the elements, and `write` one element, both to call.reply(). The command returns
// this outcome, and must pass the same arguments when it runs again on the same data.
Outcome reply_elements(Call& call, const KeyRef& key, const ElementRun& run, absl::FunctionRef<void()> write_head,
                       absl::FunctionRef<void(const Element&)> write);

}  // namespace capstan
