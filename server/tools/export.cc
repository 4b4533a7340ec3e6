// capstan-admin export: copies all data out of a cluster.
#include "server/tools/export_file.h"

namespace capstan::tools {

Action define_export(CLI::App& command) {
  Action to_file = define_file_export(command);
  command.get_option("file")->required();
  command.add_flag("--skip-unsupported", "Leave out what the target cannot hold");
  return to_file;
}

}  // namespace capstan::tools
