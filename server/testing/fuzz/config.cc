// Input: a configuration file. If it is accepted, its values must read back as CONFIG REWRITE writes them.
#include "server/config/config.h"

#include <sys/mman.h>
#include <unistd.h>

#include "base/text.h"
#include "base/text_file.h"
#include "server/config/config_text.h"
#include "server/testing/fuzz/targets.h"

namespace capstan::fuzz {
namespace {

// The target must not open files of the machine.
bool names_files(std::string_view text) {
  for (const std::string_view line : config_lines(text)) {
    const Result<std::vector<std::string>> words = config_words(line);
    const std::string name = words && !words->empty() ? lower(words->front()) : "";
    if (name == "include" || (name.ends_with("-file") && find_directive(name) == nullptr)) return true;
  }
  return false;
}

Result<std::string> read_as_file(std::string_view bytes) {
  const int file = memfd_create("fuzz.conf", MFD_CLOEXEC);
  CHECK(write(file, bytes.data(), bytes.size()) == static_cast<ssize_t>(bytes.size()));
  Result<std::string> text = read_text_file("/proc/self/fd/" + std::to_string(file));
  close(file);
  return text;
}

std::string changed_directives(const DirectiveValues& values) {
  static const DirectiveValues kDefaults = default_values();
  std::string text;
  for (const Directive& directive : all_directives()) {
    const std::string& value = values[directive_number(directive)];
    if (value == kDefaults[directive_number(directive)]) continue;
    if (directive.has(kRepeated) && !directive.has(kHidden)) text.append(directive.name).append(" ''\n");
    for (const std::string& line : directive_lines(directive, value)) text += line + "\n";
  }
  return text;
}

bool run_config(std::string_view input) {
  const Result<std::string> text = read_as_file(input);
  Configuration first;
  if (!text || names_files(*text) || !first.read_text("fuzz.conf", *text) || !first.settings(1 << 30)) return false;
  const std::string written = changed_directives(first.values());
  Configuration again;
  CHECK(again.read_text("fuzz.conf", written).ok() && again.values() == first.values(), written);
  return true;
}

Inputs config_samples() {
  Inputs samples = {"# comment\n\f\n\nport 1\r\n",
                    "dir \"d\"",
                    "requirepass \"a\\x00\\n\"\nrename-command GET ''",
                    "cluster me n1\ncluster node n1 [::1]:7001 cluster-port 9 zone a/b\ncluster secret 's s'",
                    "consistency \"a:*\" eventual w=1 r=all\nresolve \"c:*\" max",
                    "notify-keyspace-events KEA",
                    "consistency ; local ;",
                    "bind a ; b",
                    "bind \"'a b'\""};
  const DirectiveValues defaults = default_values();
  for (const Directive& directive : all_directives()) {
    if (directive.initial.empty()) continue;
    if (directive.means_nothing() && directive.kind != ValueKind::kOwn) continue;
    const Inputs lines = directive_lines(directive, defaults[directive_number(directive)]);
    samples.insert(samples.end(), lines.begin(), lines.end());
  }
  return samples;
}

}  // namespace

Target config() { return {run_config, config_samples}; }

}  // namespace capstan::fuzz
