// Finds the keys of a source's command, from what the target and the source say about their commands.
#pragma once

#include <map>

#include "tools/import/command_translation.h"
#include "tools/import/redis_source.h"

namespace capstan::tools {

struct CommandKeys {
  std::vector<KeyName> written;
  std::vector<KeyName> read;    // and not written
  bool reads_patterns = false;  // SORT with BY or GET may read any key
};

class KeyFinder {
 public:
  // Reads the target's command table.
  explicit KeyFinder(ServerConnection& target);

  // The name is in lower case.
  bool target_has(const std::string& name) const { return target_commands_.contains(name); }
  // Asks the source about commands that the target lacks.
  CommandKeys find(const Command& command, uint64_t database, RedisSource& source);

 private:
  struct Positions {
    int64_t first = 0;
    int64_t last = 0;
    int64_t step = 0;
    bool variable = false;  // only COMMAND GETKEYS can tell
  };

  static Positions positions_of(const Json& info);
  std::vector<std::string> names(const std::string& name, const Command& command, RedisSource& source);

  ServerConnection& target_;
  std::map<std::string, Positions> target_commands_;
  std::map<std::string, Positions> source_commands_;
};

}  // namespace capstan::tools
