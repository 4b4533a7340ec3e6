#include "server/commands/data/bloom/filter_options.h"

#include "base/text.h"
#include "resp/number.h"

namespace capstan::bloom {
namespace {

// Reads the arguments after the key, and keeps the first error.
class OptionReader {
 public:
  explicit OptionReader(std::span<const std::string_view> args) : rest_(args.subspan(2)) {}

  Options reserve() {
    read_error_rate();
    read_capacity();
    while (has_more()) read_scaling(take());
    if (nonscaling_ && expands_) fail("ERR nonscaling filters cannot expand");
    return finish();
  }

  Options insert() {
    while (has_more() && options_.items.empty()) {
      const std::string_view word = take();
      if (same_word(word, "items")) {
        options_.items = rest_;
      } else if (same_word(word, "nocreate")) {
        options_.may_create = false;
      } else if (same_word(word, "capacity")) {
        read_capacity();
      } else if (same_word(word, "error")) {
        read_error_rate();
      } else {
        read_scaling(word);
      }
    }
    if (options_.items.empty()) fail("ERR wrong number of arguments for 'bf.insert' command");
    return finish();
  }

 private:
  bool has_more() const { return !rest_.empty() && options_.error.empty(); }

  void fail(std::string_view error) {
    if (options_.error.empty()) options_.error = error;
  }

  std::string_view take() {
    if (rest_.empty()) return "";
    const std::string_view argument = rest_.front();
    rest_ = rest_.subspan(1);
    return argument;
  }

  void read_error_rate() {
    const std::optional<double> rate = resp::parse_double(take());
    if (!rate) return fail("ERR bad error rate");
    if (*rate < kMinErrorRate || *rate >= 1) return fail("ERR error rate must be in the range [1e-24, 1)");
    options_.parameters.error_rate = *rate;
  }

  void read_capacity() {
    const std::optional<int64_t> capacity = resp::parse_integer(take());
    if (!capacity) return fail("ERR bad capacity");
    if (*capacity < 1 || *capacity > int64_t{kMaxCapacity})
      return fail("ERR capacity must be in the range [1, 68719476736]");
    options_.parameters.capacity = static_cast<uint64_t>(*capacity);
  }

  void read_scaling(std::string_view word) {
    if (same_word(word, "nonscaling")) {
      nonscaling_ = true;
      return;
    }
    if (!same_word(word, "expansion")) return fail("ERR syntax error");
    const std::optional<int64_t> expansion = resp::parse_integer(take());
    if (!expansion) return fail("ERR bad expansion");
    if (*expansion < 0 || *expansion > kMaxExpansion) return fail("ERR expansion must be in the range [0, 32768]");
    options_.parameters.expansion = static_cast<uint16_t>(*expansion);
    expands_ = *expansion != 0;
  }

  Options finish() {
    if (nonscaling_) options_.parameters.expansion = 0;
    return options_;
  }

  std::span<const std::string_view> rest_;
  Options options_;
  bool nonscaling_ = false;
  bool expands_ = false;
};

}  // namespace

Options parse_reserve(std::span<const std::string_view> args) { return OptionReader(args).reserve(); }
Options parse_insert(std::span<const std::string_view> args) { return OptionReader(args).insert(); }

}  // namespace capstan::bloom
