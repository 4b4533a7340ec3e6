// What commands on strings have in common.
#pragma once

#include "server/table/call.h"

namespace capstan {

// A bulk string, null for a missing key, WRONGTYPE for another type. `read.value` is invalid afterwards.
inline Outcome reply_string(Call& call, const StringRead& read) {
  if (read.lookup == Lookup::kFound) {
    call.reply().bulk(read.value);
    call.eval().strings().release(read);
  } else if (read.lookup == Lookup::kMissing) {
    call.reply().null();
  } else {
    return reply_wrong_type(call);
  }
  return Outcome::kDone;
}

// If the key is a string, replies the bytes that StringOperations::range() returns. Otherwise it replies nothing. The
// chunks of a long string go straight into the reply.
Lookup reply_if_string(Call& call, const KeyRef& key, uint64_t offset = 0, uint64_t length = UINT64_MAX);

}  // namespace capstan
