// A libevent object together with the function that frees it.
#pragma once

#include <event2/event.h>

#include <memory>

namespace capstan {

template <typename T>
using EventOwner = std::unique_ptr<T, void (*)(T*)>;

}  // namespace capstan
