#include "server/config/tls_contexts.h"

#include <sys/stat.h>

#include "cluster/net/tls_file_versions.h"

namespace capstan {
namespace {

// A pipe, a device or a huge file would stall the worker that reads it.
Result<> check_tls_file_kinds(const cluster::TlsOptions& tls) {
  constexpr off_t kMaxFileBytes = 16 << 20;
  for (const std::string* const path : {&tls.cert_file, &tls.key_file, &tls.ca_cert_file, &tls.client_cert_file,
                                        &tls.client_key_file, &tls.dh_params_file}) {
    struct stat status {};
    if (stat(path->c_str(), &status) == 0 && (!S_ISREG(status.st_mode) || status.st_size > kMaxFileBytes))
      return Error{ErrorCode::kInvalid, *path + " is not a regular file of at most 16 MiB"};
  }
  return {};
}

}  // namespace

Result<> TlsContexts::check_validity_periods() const {
  for (const Context& context : {clients, peers, migrate ? *migrate : Context()}) {
    if (Result<> valid = context ? context->check_validity_period() : Result<>(); !valid) return valid;
  }
  return {};
}

std::set<cluster::CertificateExpiry> TlsContexts::expiries() const {
  std::set<cluster::CertificateExpiry> all;
  for (const Context& context : {clients, peers, migrate ? *migrate : Context()}) {
    if (context) all.insert(context->expiries().begin(), context->expiries().end());
  }
  return all;
}

Result<> load_tls(Settings& settings) {
  const auto open_if = [&settings](bool wanted, cluster::TlsRole role) -> Result<TlsContexts::Context> {
    if (!wanted) return TlsContexts::Context();
    return cluster::TlsContext::open(settings.tls, role);
  };
  const std::string versions = cluster::tls_file_versions(settings.tls);
  const auto clients = open_if(settings.has_tls_port(), cluster::TlsRole::kServer);
  if (!clients) return clients.error();
  const auto peers = open_if(settings.tls_cluster && settings.cluster, cluster::TlsRole::kPeer);
  if (!peers) return peers.error();
  const auto migrate = open_if(settings.tls_cluster || settings.tls_replication, cluster::TlsRole::kClient);
  if (!migrate && settings.has_tls_port()) return migrate.error();
  settings.tls_contexts = std::make_shared<const TlsContexts>(TlsContexts{*clients, *peers, migrate, versions});
  return {};
}

Result<> reload_tls(Settings& settings) {
  const bool could_migrate = settings.tls_contexts->migrate && *settings.tls_contexts->migrate;
  if (Result<> readable = check_tls_file_kinds(settings.tls); !readable) return readable;
  if (Result<> loaded = load_tls(settings); !loaded) return loaded;
  if (could_migrate && !settings.tls_contexts->migrate) return settings.tls_contexts->migrate.error();
  return settings.tls_contexts->check_validity_periods();
}

}  // namespace capstan
