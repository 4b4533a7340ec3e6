#include "tools/commands/common/option_file.h"

#include <absl/strings/str_split.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "base/text_file.h"
#include "tools/commands/common/subcommand.h"

namespace capstan::tools {

OptionFile::OptionFile(CLI::App& app) : app_(app) {
  CLI::Option* const named = app.add_option("--config", path_, "A file of default options")->capture_default_str();
  app.add_flag("--no-config")->description("Do not read that file")->excludes(named);
}

void OptionFile::apply() {
  if (app_.count("--no-config") > 0) return;
  if (app_.count("--config") == 0) {
    if (::access(path_.c_str(), R_OK) != 0) {
      if (errno == EACCES) hint_ = "This user may not read " + path_ + ", so no options came from there.\n";
      return;
    }
    hint_ = "The options of " + path_ + " apply. For a server outside that cluster, add --no-config.\n";
  }
  const Result<std::string> text = read_text_file(path_);
  if (!text) throw std::runtime_error(text.error().message);
  const std::vector<std::string> lines = visible_lines(*text);
  // Backwards, so that a later line wins as in capstan.conf.
  for (size_t number = lines.size(); number > 0; --number) {
    try {
      apply_line(lines[number - 1]);
    } catch (const std::runtime_error& error) {
      throw std::runtime_error(path_ + ", line " + std::to_string(number) + ": " + error.what());
    }
  }
  for (const CLI::Option* const option : app_.get_options()) {
    if (option->get_group() == "TLS" && !option->empty() && app_.count("--tls") == 0)
      throw std::runtime_error(path_ + ": " + option->get_name() + " needs the line `tls yes`");
  }
}

ConnectionOptions OptionFile::choose_node(const ConnectionOptions& options) const {
  constexpr std::string_view kWithoutDefaultNode[] = {"list", "prune", "verify"};
  if (nodes_.empty()) return options;
  ConnectionOptions first = options.at(nodes_.front());
  if (app_.count("--host") > 0) first.host = options.host;
  if (app_.count("--port") > 0) first.port = options.port;
  if (nodes_.size() == 1 || app_.count("--host") + app_.count("--port") > 0 ||
      std::ranges::contains(kWithoutDefaultNode, app_.get_subcommands().front()->get_name()))
    return first;
  for (const std::string& node : nodes_) {
    ConnectionOptions probe = options.at(node);
    probe.timeout_s = std::min(probe.timeout_s, 2);
    try {
      const RespSocket socket(probe);
      return options.at(node);
    } catch (const ConnectionError&) {
      continue;
    }
  }
  return first;
}

void OptionFile::apply_line(const std::string& line) {
  constexpr std::string_view kPaths[] = {"cacert", "cacertdir", "cert", "key", "key-file"};
  constexpr std::string_view kOthers[] = {"host", "port", "user", "pass", "timeout", "tls", "sni"};
  if (line.empty() || line.starts_with('#')) return;
  const std::string name = line.substr(0, line.find_first_of(" \t"));
  const std::string value(trim_spaces(std::string_view(line).substr(name.size())));
  if (name == "nodes") {
    std::vector<std::string> nodes = absl::StrSplit(value, absl::ByAnyChar(", \t"), absl::SkipEmpty());
    if (nodes.empty() ||
        !std::ranges::all_of(nodes, [](const std::string& node) { return check_host_and_port(node).empty(); }))
      throw std::runtime_error("expected nodes HOST:PORT HOST:PORT ...");
    if (nodes_.empty()) nodes_ = std::move(nodes);
    return;
  }
  const bool is_path = std::ranges::contains(kPaths, name);
  // The message quotes nothing, because the line may be a password.
  if (value.empty() || (!is_path && !std::ranges::contains(kOthers, name)))
    throw std::runtime_error("expected a connection option or key-file, without dashes, and its value");
  CLI::App* const owner = name == "key-file" ? app_.get_subcommands().front() : &app_;
  CLI::Option* const option = owner->get_option_no_throw("--" + name);
  if (option == nullptr || !option->empty()) return;
  option->add_result(is_path ? (std::filesystem::path(path_).parent_path() / value).string() : value);
  option->run_callback();
}

}  // namespace capstan::tools
