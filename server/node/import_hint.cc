#include "server/node/import_hint.h"

#include <unistd.h>

#include "server/config/directives.h"
#include "server/process/log.h"

namespace capstan {

void log_import_hints(const Settings& settings) {
  const std::string command =
      "capstan-admin -p " + std::to_string(settings.main_port()) + (settings.port == 0 ? " --tls import " : " import ");
  for (const std::string_view directive : {"dbfilename", "appendfilename", "appenddirname"}) {
    const std::string& name = settings.values.at(find_directive(directive) - all_directives().data());
    const std::string path = settings.directory + "/" + name;
    if (name.empty() || access(path.c_str(), F_OK) != 0) continue;
    log_warning(path + " is not loaded. To import it, " +
                (directive == "dbfilename" ? "run: " + command + path
                                           : "start Redis on it and run: " + command + "--from HOST:PORT"));
  }
}

}  // namespace capstan
