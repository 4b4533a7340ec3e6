#include "base/check.h"

#include <cstdio>
#include <cstdlib>

#include "base/check_reporter.h"

namespace capstan {

void check_failed(const char* file, int line, const char* condition, std::string_view why) {
  if (check_reporter != nullptr) check_reporter(file, line, condition, why);
  std::fprintf(stderr, "%s:%d: CHECK(%s) failed%s%.*s\n", file, line, condition, why.empty() ? "" : ": ",
               static_cast<int>(why.size()), why.data());
  std::fflush(stderr);
  std::abort();
}

}  // namespace capstan
