#include "server/commands/data/common/multiple_pop.h"

#include "server/commands/data/common/arguments.h"

namespace capstan {

std::optional<MultiplePop> multiple_pop_arguments(Call& call, size_t index, std::string_view first,
                                                  std::string_view last) {
  const auto refused = [&](std::string_view error) {
    reply_error(call, error);
    return std::nullopt;
  };
  constexpr std::string_view kSyntax = "ERR syntax error";
  const std::optional<int64_t> keys = resp::parse_integer(call.args[index]);
  if (!keys || *keys < 1) return refused("ERR numkeys should be greater than 0");
  const std::span<const std::string_view> rest = call.args.subspan(index + 1);
  if (static_cast<uint64_t>(*keys) >= rest.size()) return refused(kSyntax);
  MultiplePop pop;
  pop.keys = rest.first(static_cast<size_t>(*keys));
  const std::span<const std::string_view> options = rest.subspan(pop.keys.size());
  pop.from_last = same_word(options[0], last);
  if (!pop.from_last && !same_word(options[0], first)) return refused(kSyntax);
  if (options.size() == 1) return pop;
  if (options.size() < 3 || !same_word(options[1], "count")) return refused(kSyntax);
  const std::optional<int64_t> count = resp::parse_integer(options[2]);
  if (!count || *count < 1) return refused("ERR count should be greater than 0");
  if (options.size() > 3) return refused(kSyntax);
  pop.count = static_cast<uint64_t>(*count);
  return pop;
}

}  // namespace capstan
