// The TLS contexts that a node's directives ask for. They travel in the settings snapshot, so a reload reaches every
// worker the way any other change does.
#pragma once

#include <memory>

#include "server/config/settings.h"

namespace capstan {

// nullptr: not in use.
struct TlsContexts {
  using Context = std::shared_ptr<const cluster::TlsContext>;

  Context clients;
  Context peers;
  // Release b7cfa69 ignored most of its directives, so without a TLS port an error here fails only the command.
  Result<Context> migrate = Context();
  std::string file_versions = {};  // before the files were read

  // Fails if a certificate has expired or is not valid yet.
  Result<> check_validity_periods() const;
  std::set<cluster::CertificateExpiry> expiries() const;
};

// Reads the files into settings.tls_contexts.
Result<> load_tls(Settings& settings);
// The same for a running node, which also refuses certificates outside their validity period. On an error the caller
// discards `settings`.
Result<> reload_tls(Settings& settings);

}  // namespace capstan
