// The Redis modules whose commands are built in. Clients look for them before they use those commands.
#pragma once

#include <string_view>

#include "resp/writer.h"

namespace capstan {

struct BuiltInModule {
  std::string_view name;
  int version;             // 20600 is 2.6.0
  std::string_view group;  // of its commands
};

inline constexpr BuiltInModule kBuiltInModules[] = {{"ReJSON", 20600, "json"}, {"bf", 20600, "bf"}};

// The reply of MODULE LIST.
inline void write_module_list(resp::Writer& writer) {
  writer.array(std::size(kBuiltInModules));
  for (const BuiltInModule& each : kBuiltInModules) {
    writer.map(4);
    for (const std::string_view word : {std::string_view("name"), each.name, std::string_view("ver")})
      writer.bulk(word);
    writer.integer(each.version);
    for (const std::string_view word : {"path", "", "args"}) writer.bulk(word);
    writer.array(0);
  }
}

}  // namespace capstan
