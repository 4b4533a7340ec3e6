// Replies with the elements of a collection, however many: a piece is written per turn, so that no other client waits
// for them long. Meanwhile writes to the key wait (lock_table.h). Where it changes all the same (another replica
// leads the shard), the reply begins anew; the third time it is written at once.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>

#include "server/table/command.h"

namespace capstan {

// As CollectionOperations::walk(). Precondition: there are as many.
struct ElementRun {
  uint64_t rank = 0;
  uint64_t count = 0;
  bool backwards = false;
};

// write_head writes what comes before the elements, write an element, both to call.reply(). The command returns what
// this returns, and begins again with the same arguments if it is to go on.
Outcome reply_elements(Call& call, const KeyRef& key, const ElementRun& run, absl::FunctionRef<void()> write_head,
                       absl::FunctionRef<void(const Element&)> write);

}  // namespace capstan
