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

}  // namespace capstan
