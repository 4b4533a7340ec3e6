#include "base/background_free.h"

#include <chrono>
#include <future>
#include <utility>
#include <vector>

namespace capstan {

void free_in_background(std::shared_ptr<void> object) {
  thread_local std::vector<std::future<void>> running;
  std::erase_if(running,
                [](const auto& each) { return each.wait_for(std::chrono::seconds(0)) != std::future_status::timeout; });
  running.push_back(std::async([owned = std::move(object)]() mutable { owned.reset(); }));
}

}  // namespace capstan
