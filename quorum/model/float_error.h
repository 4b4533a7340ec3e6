// A writer's float increments are summed apart from the value, so they round differently than when added in turn.
#pragma once

#include <cmath>

namespace capstan {

// Whether an amendment may be off by `error`. The alternative is a put, which drops concurrent increments, so the bound
// is generous. A sum of infinities has the error NaN, which passes.
inline bool is_tolerable_error(long double error, long double addend, long double usual_rounding = 0) {
  return !std::isgreater(std::fabs(error), std::fabs(addend) / 1000 + usual_rounding);
}

}  // namespace capstan
