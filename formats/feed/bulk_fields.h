// The fields of a bulk write's staging key (lmdb-store/FORMAT.md, "Bulk writes"), which readers of the feed see too.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace capstan {

// A staging key has one of these two fields, and one for each chunk.
inline constexpr std::string_view kBulkOwnerField = "owner";
inline constexpr std::string_view kBulkIntentField = "intent";
inline std::string bulk_chunk_field(uint64_t number) { return std::to_string(number); }

}  // namespace capstan
