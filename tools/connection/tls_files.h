// A tool's TLS context, which follows renewed CA, certificate and key files. Any thread may use it.
#pragma once

#include <mutex>

#include "cluster/net/tls_context.h"

namespace capstan::tools {

// In the text of a TLS failure, this separates the cause from the names of the files.
inline constexpr std::string_view kTlsFilesNote = "; this tool trusts ";

class TlsFiles {
 public:
  // Throws if the files are unusable.
  explicit TlsFiles(cluster::TlsOptions options) : options_(std::move(options)) { context(); }

  // For a new connection. While changed files are unusable, as in the middle of a renewal, it keeps the previous ones.
  std::shared_ptr<const cluster::TlsContext> context();
  // Names the files, for the end of an error.
  std::string note() const;

 private:
  const cluster::TlsOptions options_;
  std::mutex mutex_;
  std::shared_ptr<const cluster::TlsContext> context_;
  std::string loaded_versions_;
  std::string warned_versions_;
};

}  // namespace capstan::tools
