// redis-cli's TLS flags, for one of the servers that a subcommand talks to.
#pragma once

#include <CLI/CLI.hpp>

#include "tools/connection/tls_files.h"

namespace capstan::tools {

class TlsArguments {
 public:
  // `prefix` is "--", or "--from-" for example. This object must not move afterwards.
  void define(CLI::App& command, const std::string& prefix);

  // Whether the tls flag was given, possibly as tls=no.
  bool given() const { return !flag_->empty(); }
  // Reads the files, and throws if that fails. nullptr: no TLS.
  std::shared_ptr<TlsFiles> load() const;

 private:
  CLI::Option* flag_ = nullptr;
  bool enabled_ = false;
  cluster::TlsOptions options_;
};

}  // namespace capstan::tools
