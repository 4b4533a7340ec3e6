// admin.conf: values for the options that neither the command line nor the environment gives. CLI11's own files would
// override the environment, could set flags such as --replace, and have no paths relative to the file.
#pragma once

#include <CLI/CLI.hpp>

#include "tools/connection/resp_socket.h"

namespace capstan::tools {

class OptionFile {
 public:
  // Adds --config and --no-config. This object must not move afterwards.
  explicit OptionFile(CLI::App& app);

  // After parsing. Throws if the file is malformed, or if --config names one that cannot be read.
  void apply();
  // Connects to each address of the line `nodes`, and returns the first that answers. A host or port overrides that
  // line.
  ConnectionOptions choose_node(const ConnectionOptions& options) const;
  // A line that explains a failed connection, or nothing.
  const std::string& hint() const { return hint_; }

 private:
  void apply_line(const std::string& line);

  CLI::App& app_;
  std::string path_ = "/etc/capstan/admin.conf";
  std::string hint_;
  std::vector<std::string> nodes_;
};

}  // namespace capstan::tools
