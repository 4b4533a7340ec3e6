#include "base/shared_bytes.h"

#include <atomic>

#include "base/check.h"

namespace capstan {
namespace {

std::atomic<uint64_t> shared_bytes_total{0};

struct StringStorage {
  std::string_view view() const { return bytes; }

  std::string bytes;
};

}  // namespace

SharedBytes::Charge::Charge(size_t bytes) : bytes_(bytes) {
  shared_bytes_total.fetch_add(bytes_, std::memory_order_relaxed);
}

SharedBytes::Charge::~Charge() { shared_bytes_total.fetch_sub(bytes_, std::memory_order_relaxed); }

SharedBytes::SharedBytes(std::string bytes) : SharedBytes(adopt(StringStorage{std::move(bytes)})) {}

SharedBytes SharedBytes::slice(std::string_view part) const {
  CHECK(part.data() >= view_.data() && part.data() + part.size() <= view_.data() + view_.size());
  return {block_, part};
}

uint64_t SharedBytes::total_bytes() { return shared_bytes_total.load(std::memory_order_relaxed); }

}  // namespace capstan
