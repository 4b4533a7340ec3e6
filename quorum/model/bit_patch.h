// Bit patches: SETBITs in a form that commutes. A patch gives each bit a counter. A positive counter sets the bit, a
// negative one clears it, and zero leaves it as the underlying string has it. Patches add counter by counter, so each
// log keeps one patch per version, just as it keeps one sum for INCR.
//
// A patch is a byte string (lmdb-store/FORMAT.md, "Records and versions"); the empty string changes nothing.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <span>
#include <string>
#include <string_view>

namespace capstan {

// Checks bytes from a disk or a peer. The other functions require well-formed patches.
bool is_bit_patch(std::string_view bytes);

// The minimum length of the patched string, in bytes.
uint64_t bit_patch_length(std::string_view patch);
// The part for the 64-bit words that overlap the bytes [begin, end).
std::string slice_bit_patch(std::string_view patch, uint64_t begin, uint64_t end);
// Visits the blocks whose slices add up to the patch, in ascending order. `block_bytes` is a multiple of 8.
void for_each_patched_block(std::string_view patch, uint64_t block_bytes, absl::FunctionRef<void(uint32_t)> visit);

void add_bit_patch(std::string& sum, std::string_view patch);

// Pads `value` with zero bytes up to the highest bit that was ever written, then sets and clears its bits.
void apply_bit_patch(std::string_view patch, std::string& value);
// Sets and clears the bits of a part of the string, which begins at byte `offset`.
void apply_bit_patch(std::string_view patch, uint64_t offset, std::span<char> bytes);

// Returns the patch to add to `current` so that bit `offset` of the patched `base` reads as `on`.
std::string bit_patch_for(std::string_view base, std::string_view current, uint64_t offset, bool on);
// The same, given only the base's byte that holds the bit.
std::string bit_patch_over_byte(char base, std::string_view current, uint64_t offset, bool on);

}  // namespace capstan
