#include "server/eval/dependencies.h"

namespace capstan {

// Extends the context to everything applied. Earlier reads stay valid: their keys had no unsettled writes.
void Dependencies::cover_unsettled() {
  unsettled_ = nullptr;
  writes_.saw_unsettled = true;
  Record& record = writes_.effects.record();
  record.context = keyspace_.meta().applied();
  record.context.set(record.dot.log, record.dot.number - 1);
}

}  // namespace capstan
