// Frees a structure of very many allocations without delaying the calling thread.
#pragma once

#include <memory>

namespace capstan {

// Fewer allocations than these are not worth a thread.
inline constexpr size_t kSlowToFree = 20'000;

// The destructor must touch nothing but the object's own memory. The calling thread waits for it when it exits.
void free_in_background(std::shared_ptr<void> object);

}  // namespace capstan
