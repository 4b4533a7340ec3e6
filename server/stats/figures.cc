#include "server/stats/figures.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>

namespace capstan {

std::string Figures::text(const Figure& figure) const {
  const uint64_t value = values_[static_cast<size_t>(&figure - kFigures)];
  switch (figure.format) {
    case Figure::kInteger:
      break;
    case Figure::kNanosecondsAsSeconds:
      return fmt::format("{:.6f}", static_cast<double>(value) / 1e9);
    case Figure::kMillisecondsAsSeconds:
      return fmt::format("{}.{:03}", value / 1000, value % 1000);
    case Figure::kMillisecondsAsTenths:
      return fmt::format("{}.{}", value / 1000, value % 1000 / 100);
    case Figure::kBytesAsKibibytes:
      return fmt::format("{:.2f}", static_cast<double>(value) / 1024);
    case Figure::kFailureAsStatus:
      return value == 0 ? "ok" : "err";
  }
  return std::to_string(value);
}

void Figures::add(const Figures& other) {
  for (size_t row = 0; row < values_.size(); ++row) {
    const uint64_t value = other.values_[row];
    values_[row] = kFigures[row].kind == Figure::kMaximum ? std::max(values_[row], value) : values_[row] + value;
  }
}

void Figures::add_counters(const Figures& other) {
  for (size_t row = 0; row < values_.size(); ++row) {
    const Figure::Kind kind = kFigures[row].kind;
    if (kind == Figure::kCounter || kind == Figure::kLifetimeCounter) values_[row] += other.values_[row];
  }
}

void Figures::reset() {
  for (size_t row = 0; row < values_.size(); ++row) {
    if (kFigures[row].kind == Figure::kCounter) values_[row] = 0;
  }
}

}  // namespace capstan
