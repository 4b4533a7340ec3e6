#include "server/client/monitor.h"

#include <algorithm>
#include <cstdio>

#include "base/text.h"
#include "base/text_file.h"
#include "cluster/map/placement_policy.h"
#include "server/config/directives.h"
#include "server/config/value_text.h"

namespace capstan {
namespace {

// The functions below show only arguments that they recognise, so that a typing error exposes no password.
using ShownArguments = std::span<std::string_view>;
constexpr std::string_view kRedacted = "(redacted)";

void redact_from(ShownArguments arguments, size_t first) {
  for (size_t i = first; i < arguments.size(); ++i) arguments[i] = kRedacted;
}

// The names and values of CONFIG SET and CAPSTAN CONFIG.
void redact_settings(ShownArguments arguments, size_t first) {
  for (size_t i = first; i < arguments.size(); i += 2) {
    if (cluster::PlacementPolicy::has_setting(lower(arguments[i]))) continue;
    const Directive* const directive = find_directive(arguments[i]);
    if (directive == nullptr) {
      // A later unknown name may be the rest of an unquoted password.
      const bool only_a_name = i == first && without_value(arguments[i]) == arguments[i];
      return redact_from(arguments, only_a_name ? i + 1 : i);
    }
    if (i + 1 < arguments.size() && (directive->has(kSecret) || directive->has(kHidden))) arguments[i + 1] = kRedacted;
  }
}

// The options of HELLO and MIGRATE, which follow the positional arguments.
void redact_login_options(ShownArguments arguments, size_t positional) {
  size_t credentials = 0;
  for (size_t i = 0; i < arguments.size(); ++i) {
    const auto is = [&](std::string_view option) { return same_word(arguments[i], option); };
    if (credentials > 0) {
      --credentials;
      arguments[i] = kRedacted;
    } else if (is("auth") || is("auth2")) {
      credentials = is("auth") && positional > 1 ? 1 : 2;  // MIGRATE's AUTH has no user name
    } else if (i < positional) {
      continue;
    } else if (is("keys")) {
      positional = arguments.size();
    } else if (is("setname")) {
      ++i;
    } else if (!is("copy") && !is("replace")) {
      arguments[i] = kRedacted;
    }
  }
}

bool may_carry_secret(const CommandSpec* spec) {
  const auto flagged = [](const CommandSpec& each) { return (each.flags & (kAllSecret | kSomeSecret)) != 0; };
  return spec == nullptr || flagged(*spec) || std::ranges::any_of(spec->subcommands, flagged);
}

}  // namespace

std::string monitor_line(int64_t now_us, Database database, std::string_view address,
                         std::span<const std::string_view> words) {
  char time[40];
  std::snprintf(time, sizeof time, "+%lld.%06lld", static_cast<long long>(now_us / 1'000'000),
                static_cast<long long>(now_us % 1'000'000));
  std::string line(time);
  line.append(" [").append(std::to_string(database)).append(" ").append(address).append("]");
  for (const std::string_view word : words) {
    line += ' ';
    append_quoted(line, word, "\n\r\t\a\b");
  }
  return line.append("\r\n");
}

std::vector<std::string_view> redacted(const CommandSpec& spec, std::span<const std::string_view> words) {
  std::vector<std::string_view> shown(words.begin(), words.end());
  if (shown.empty() || ((spec.flags & (kAllSecret | kSomeSecret)) == 0 && spec.subcommands.empty())) return shown;
  const auto name = std::ranges::find_if(shown, [&](auto word) { return same_word(word, spec.name); });
  // A renamed command is not found. Its name is the first word, or the second one for a subcommand.
  const auto new_name = shown.begin() + (spec.container != nullptr && shown.size() > 1 ? 1 : 0);
  const ShownArguments arguments((name == shown.end() ? new_name : name) + 1, shown.end());
  if (!spec.subcommands.empty()) {
    redact_from(arguments, 1);  // the subcommand is unknown
    return shown;
  }
  if (spec.name == "set") {
    redact_settings(arguments, 0);
  } else if (spec.name == "config") {
    const std::string action = arguments.empty() ? "" : lower(arguments[0]);
    redact_settings(arguments, action == "set" || action == "get" || action == "unset" ? 1 : 0);
  } else if (spec.name == "hello") {
    redact_login_options(arguments, 1);
  } else if (spec.name == "migrate") {
    redact_login_options(arguments, 5);
  } else if (!spec.name.starts_with("getkeys")) {
    redact_from(arguments, 0);
  } else if (!arguments.empty() && may_carry_secret(find_command(arguments[0]))) {
    redact_from(arguments, 1);
  }
  return shown;
}

}  // namespace capstan
