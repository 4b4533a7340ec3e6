// Joins the states of two replicas under their clocks, as a reference for tests. The server only ever joins records.
#pragma once

#include "quorum/model/key_state.h"

namespace capstan {

// A version that only one side has is kept unless the other side's clock covers its dot.
Versions join_answers(const Versions& a, const Clock& a_clock, const Versions& b, const Clock& b_clock);
KeyState join_answers(const KeyState& a, const Clock& a_clock, const KeyState& b, const Clock& b_clock);

}  // namespace capstan
