// capstan-admin call: sends one command, with the address, TLS and password of the tool's options.
#include <absl/strings/str_split.h>
#include <absl/strings/strip.h>

#include "tools/commands/common/subcommand.h"

namespace capstan::tools {
namespace {

// A line for each value, and for each line of a text such as INFO's.
void append_lines(std::string& text, const Json& reply) {
  if (reply.is_array()) {
    for (const Json& element : reply) append_lines(text, element);
  } else if (reply.is_string()) {
    const std::string lines(absl::StripSuffix(reply.get_ref<const std::string&>(), "\n"));
    for (const absl::string_view line : absl::StrSplit(lines, '\n'))
      text += printable(std::string(absl::StripSuffix(line, "\r"))) + '\n';
  } else {
    text += (reply.is_null() ? "(nil)" : reply.dump()) + '\n';
  }
}

Report call(const GlobalOptions& options, const std::vector<std::string>& words) {
  ServerConnection server(options.server);
  server.set_timeout(0);  // CAPSTAN COMPACT, for one, may take an hour
  Report report{.fields = {{"reply", server.call(words)}}};
  append_lines(report.text, report.fields["reply"]);
  return report;
}

}  // namespace

// The words are no positional option, because CLI11 would interpret those such as -@dangerous and [1,2].
Action define_call(CLI::App& command) {
  command.prefix_command();
  command.footer("The command and its arguments follow, as in: capstan-admin call CAPSTAN CONFIG GET maxmemory");
  command.callback([&command] {
    const std::vector<std::string> words = command.remaining();
    if (words.empty() || words.front().starts_with('-'))
      throw CLI::ValidationError("call needs a command as its next word; options go before call");
  });
  return [&command](const GlobalOptions& options) { return call(options, command.remaining()); };
}

}  // namespace capstan::tools
