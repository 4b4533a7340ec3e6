#include "server/config/tls_directives.h"

#include "server/config/directive_rows.h"

namespace capstan {
namespace {

using cluster::CertificateField;
using cluster::ClientCertificate;
using cluster::TlsOptions;

template <uint16_t Settings::*Field>
constexpr Directive port_directive(std::string_view name) {
  return integer(name, "0", 0, 65535, [](Settings& s, std::string_view v) { s.*Field = number_of<uint16_t>(v); });
}

template <std::string TlsOptions::*Field>
constexpr Directive tls_text(std::string_view name) {
  return text(name, "", [](Settings& s, std::string_view v) { s.tls.*Field = v; });
}

void store_client_certificate(Settings& settings, std::string_view value) {
  settings.tls.client_certificate = value == "yes"  ? ClientCertificate::kRequired
                                    : value == "no" ? ClientCertificate::kIgnored
                                                    : ClientCertificate::kOptional;
}

void store_user_field(Settings& settings, std::string_view value) {
  settings.tls_user_field = value == "CN"    ? CertificateField::kCommonName
                            : value == "URI" ? CertificateField::kUri
                                             : CertificateField::kNone;
}

constexpr Directive kTlsDirectives[] = {
    port_directive<&Settings::announce_tls_port>("cluster-announce-tls-port"),
    port_directive<&Settings::announce_tls_redirect_port>("cluster-announce-tls-redirect-port"),
    choice("tls-auth-clients", "yes", "no yes optional", store_client_certificate),
    choice("tls-auth-clients-user", "off", "CN URI off", store_user_field),
    integer("tls-auto-reload-interval", "0", 0, kMaxInt,
            [](Settings& s, std::string_view v) { s.tls_reload_interval_ms = number_of<int64_t>(v) * 1000; }),
    tls_text<&TlsOptions::ca_cert_dir>("tls-ca-cert-dir"),
    tls_text<&TlsOptions::ca_cert_file>("tls-ca-cert-file"),
    tls_text<&TlsOptions::cert_file>("tls-cert-file"),
    tls_text<&TlsOptions::ciphers>("tls-ciphers"),
    tls_text<&TlsOptions::ciphersuites>("tls-ciphersuites"),
    tls_text<&TlsOptions::client_cert_file>("tls-client-cert-file"),
    tls_text<&TlsOptions::client_key_file>("tls-client-key-file"),
    with(tls_text<&TlsOptions::client_key_password>("tls-client-key-file-pass"), kSecret),
    with(yes_no("tls-cluster", "no", [](Settings& s, std::string_view v) { s.tls_cluster = v == "yes"; }),
         kAtStartOnly),
    tls_text<&TlsOptions::dh_params_file>("tls-dh-params-file"),
    integer("tls-handshake-timeout", "10", 1, kMaxInt,
            [](Settings& s, std::string_view v) { s.tls_handshake_timeout_ms = number_of<int64_t>(v) * 1000; }),
    with(port_directive<&Settings::tls_http_port>("tls-http-port"), kAtStartOnly),
    tls_text<&TlsOptions::key_file>("tls-key-file"),
    with(tls_text<&TlsOptions::key_password>("tls-key-file-pass"), kSecret),
    with(port_directive<&Settings::tls_port>("tls-port"), kFixedValue),
    yes_no("tls-prefer-server-ciphers", "no",
           [](Settings& s, std::string_view v) { s.tls.prefer_server_ciphers = v == "yes"; }),
    tls_text<&TlsOptions::protocols>("tls-protocols"),
    with(port_directive<&Settings::tls_redirect_port>("tls-redirect-port"), kAtStartOnly),
    yes_no("tls-replication", "no", [](Settings& s, std::string_view v) { s.tls_replication = v == "yes"; }),
    with(port_directive<&Settings::tls_sentinel_port>("tls-sentinel-port"), kAtStartOnly),
    integer("tls-session-cache-size", "20480", 0, kMaxInt,
            [](Settings& s, std::string_view v) { s.tls.session_cache_size = number_of<long>(v); }),
    integer("tls-session-cache-timeout", "300", 0, kMaxInt,
            [](Settings& s, std::string_view v) { s.tls.session_timeout_s = number_of<long>(v); }),
    yes_no("tls-session-caching", "yes", [](Settings& s, std::string_view v) { s.tls.session_caching = v == "yes"; }),
};

}  // namespace

std::span<const Directive> tls_directives() { return kTlsDirectives; }

Result<> complete_tls_settings(Settings& settings) {
  TlsOptions& tls = settings.tls;
  const std::string directory = settings.directory + (settings.directory.ends_with('/') ? "" : "/");
  for (std::string* const path : {&tls.cert_file, &tls.key_file, &tls.ca_cert_file, &tls.ca_cert_dir,
                                  &tls.client_cert_file, &tls.client_key_file, &tls.dh_params_file}) {
    if (!path->empty() && !path->starts_with('/')) path->insert(0, directory);
  }
  if (!settings.tls_cluster && !settings.has_tls_port()) return {};
  const auto needs = [&settings](const std::string& what) {
    return Error{ErrorCode::kInvalid, (settings.tls_cluster ? "tls-cluster yes needs " : "a TLS port needs ") + what};
  };
  if (tls.cert_file.empty()) return needs("tls-cert-file");
  if (tls.key_file.empty()) return needs("tls-key-file");
  if (tls.ca_cert_file.empty() && tls.ca_cert_dir.empty()) {
    if (settings.tls_cluster) return needs("tls-ca-cert-file");
    if (tls.client_certificate != ClientCertificate::kIgnored)
      return needs("tls-ca-cert-file or tls-ca-cert-dir, or else tls-auth-clients no");
  }
  if (settings.tls_user_field != CertificateField::kNone && tls.client_certificate == ClientCertificate::kIgnored)
    return Error{ErrorCode::kInvalid, "tls-auth-clients-user needs tls-auth-clients yes or optional"};
  if (settings.tls_sentinel_port != 0 && settings.tls_port == 0)
    return Error{ErrorCode::kInvalid, "tls-sentinel-port needs tls-port"};
  return {};
}

}  // namespace capstan
