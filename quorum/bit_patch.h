// Bit patches: SETBITs in a form that commutes. A patch gives each bit a counter. A positive counter sets the bit, a
// negative one clears it, and zero leaves it as the underlying string has it. Patches add counter by counter, so each
// log keeps one patch per version, just as it keeps one sum for INCR.
//
// A patch is a byte string (lmdb-store/FORMAT.md, "Records and versions"); the empty string changes nothing.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace capstan {

// Checks bytes from a disk or a peer. The other functions require well-formed patches.
bool is_bit_patch(std::string_view bytes);

void add_bit_patch(std::string& sum, std::string_view patch);

// Pads `value` with zero bytes up to the highest bit that was ever written, then sets and clears its bits.
void apply_bit_patch(std::string_view patch, std::string& value);

// Returns the patch to add to `current` so that bit `offset` of the patched `base` reads as `on`.
std::string bit_patch_for(std::string_view base, std::string_view current, uint64_t offset, bool on);

}  // namespace capstan
