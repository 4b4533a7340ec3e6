#include "tools/import/command_keys.h"

#include <algorithm>

#include "base/number_text.h"
#include "base/text.h"

namespace capstan::tools {
namespace {

// These write only their first key, and the others only their last.
bool stores_in_first_key(const std::string& name) {
  return name.ends_with("store") || name == "bitop" || name == "pfmerge";
}
bool stores_in_last_key(const std::string& name) {
  return name == "sort" || name == "copy" || name.starts_with("georadius");
}

uint64_t database_at(const Command& command, size_t index) {
  return static_cast<uint64_t>(parse_integer(command[index]).value_or(0));
}

template <typename Server>
std::vector<std::string> ask_for_keys(Server& server, const Command& command) try {
  Command request = {"COMMAND", "GETKEYS"};
  request.insert(request.end(), command.begin(), command.end());
  return server.call(request).template get<std::vector<std::string>>();
} catch (const ReplyError& error) {
  if (!error.is(ErrorKind::kInvalid)) throw;
  return {};
}

}  // namespace

KeyFinder::KeyFinder(ServerConnection& target) : target_(target) {
  for (const Json& info : target.call({"COMMAND"})) target_commands_[info.at(0)] = positions_of(info);
}

// A container such as XGROUP has the positions of its subcommands, which agree.
KeyFinder::Positions KeyFinder::positions_of(const Json& info) {
  constexpr size_t kSubcommands = 9;
  if (!info.is_array()) return {};
  const Json& flags = info.at(2);
  Positions positions{info.at(3), info.at(4), info.at(5), std::count(flags.begin(), flags.end(), "movablekeys") > 0};
  for (size_t i = 0; info.size() > kSubcommands && i < info[kSubcommands].size() && positions.first == 0; ++i)
    positions = positions_of(info[kSubcommands][i]);
  return positions;
}

std::vector<std::string> KeyFinder::names(const std::string& name, const Command& command, RedisSource& source) {
  const bool ours = target_has(name);
  if (!ours && !source_commands_.contains(name))
    source_commands_[name] = positions_of(source.call({"COMMAND", "INFO", name}).at(0));
  const Positions& positions = (ours ? target_commands_ : source_commands_).at(name);
  if (positions.variable) return ours ? ask_for_keys(target_, command) : ask_for_keys(source, command);
  std::vector<std::string> found;
  const auto size = static_cast<int64_t>(command.size());
  const int64_t last = std::min(positions.last < 0 ? size + positions.last : positions.last, size - 1);
  for (int64_t i = positions.first; i > 0 && i <= last; i += std::max<int64_t>(positions.step, 1))
    found.push_back(command[static_cast<size_t>(i)]);
  return found;
}

CommandKeys KeyFinder::find(const Command& command, uint64_t database, RedisSource& source) {
  const std::string name = lower(command[0]);
  CommandKeys keys;
  for (std::string& key : names(name, command, source)) keys.written.push_back({database, std::move(key)});
  if (keys.written.empty()) return keys;
  if (name == "move" && command.size() == 3) keys.written.push_back({database_at(command, 2), command[1]});
  for (size_t i = 3; name == "copy" && i + 1 < command.size(); ++i) {
    if (same_word(command[i], "db")) keys.written.back().database = database_at(command, i + 1);
  }
  if (stores_in_first_key(name) || stores_in_last_key(name)) {
    keys.read = std::move(keys.written);
    keys.written = {stores_in_first_key(name) ? keys.read.front() : keys.read.back()};
  }
  const auto has_pattern = [](const std::string& word) { return word.contains('*'); };
  keys.reads_patterns = name == "sort" && std::any_of(command.begin() + 2, command.end(), has_pattern);
  return keys;
}

}  // namespace capstan::tools
