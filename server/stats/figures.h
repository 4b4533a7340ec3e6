// The values of the figures in figure_table.h. Each worker and each shard has a set, which only its thread uses. A
// report combines copies of them.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <string>
#include <string_view>

#include "server/stats/figure_table.h"

namespace capstan {

// Not defined. The compiler names this function if a figure has no row.
void figure_is_missing_from_figure_table();

// A figure's name, which the compiler turns into the number of its row.
class FigureName {
 public:
  consteval FigureName(const char* name) {  // NOLINT(google-explicit-constructor)
    while (row_ < std::size(kFigures) && kFigures[row_].name != name) ++row_;
    if (row_ == std::size(kFigures)) figure_is_missing_from_figure_table();
  }
  size_t row() const { return row_; }

 private:
  size_t row_ = 0;
};

class Figures {
 public:
  uint64_t& operator[](FigureName name) { return values_[name.row()]; }
  uint64_t operator[](FigureName name) const { return values_[name.row()]; }
  // The value as INFO and the metrics write it. `figure` is a row of kFigures.
  std::string text(const Figure& figure) const;

  // Combines the figures of another worker or shard with these, each by its kind.
  void add(const Figures& other);
  // Adds only the counters. The gauges of a deleted shard end with it.
  void add_counters(const Figures& other);
  // CONFIG RESETSTAT.
  void reset();

 private:
  std::array<uint64_t, std::size(kFigures)> values_{};
};

}  // namespace capstan
