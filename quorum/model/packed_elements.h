// The last elements of a large effect of a writer's record, left in their encoding. That takes a twentieth of the
// memory, and lets a keyspace join them in slices. All have one kind and one action, and are plain.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <string>
#include <string_view>

namespace capstan {

struct ElementEffect;

struct PackedElements {
  std::string_view bytes;
  uint64_t count = 0;

  // Visits the first `limit` elements, and drops them.
  void take(uint64_t limit, absl::FunctionRef<void(const ElementEffect&)> visit);
  // Precondition: effect.is_plain().
  static void append(const ElementEffect& effect, std::string& out);
};

}  // namespace capstan
