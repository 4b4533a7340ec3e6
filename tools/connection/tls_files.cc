#include "tools/connection/tls_files.h"

#include "base/text_file.h"
#include "cluster/net/tls_file_versions.h"
#include "tools/connection/printable.h"

namespace capstan::tools {

std::shared_ptr<const cluster::TlsContext> TlsFiles::context() {
  const std::lock_guard lock(mutex_);
  const std::string versions = cluster::tls_file_versions(options_);
  if (context_ && versions == loaded_versions_) return context_;
  // A running tool must not stop to ask for a password.
  const Result<std::string> key = context_ ? read_text_file(options_.key_file) : std::string();
  const auto opened = key && key->find("ENCRYPTED") != std::string::npos
                          ? Error{ErrorCode::kInvalid, options_.key_file + " needs a password, so restart this tool"}
                          : cluster::TlsContext::open(options_, cluster::TlsRole::kClient);
  if (!opened && !context_) throw std::runtime_error(opened.error().message);
  if (opened) {
    context_ = *opened;
    loaded_versions_ = versions;
  } else if (std::exchange(warned_versions_, versions) != versions) {
    print_warning("keeping the old TLS certificates: " + opened.error().message);
  }
  return context_;
}

std::string TlsFiles::note() const {
  const std::string trusted(trim_spaces(options_.ca_cert_file + " " + options_.ca_cert_dir));
  return std::string(kTlsFilesNote) +
         (options_.insecure ? "any server"
          : trusted.empty() ? "the system's CAs"
                            : trusted) +
         " and presents " + (options_.cert_file.empty() ? "no certificate" : options_.cert_file);
}

}  // namespace capstan::tools
