// The certificate, key, trusted authorities (CAs) and protocol settings that a group of TLS connections shares.
//
// A context reads its files once and is then constant, so any thread may use it. Reloading makes a new context, and
// open connections keep the old one.
#pragma once

#include <compare>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "base/result.h"

struct ssl_ctx_st;  // OpenSSL's SSL_CTX
struct ssl_st;      // and SSL

namespace capstan::cluster {

enum class TlsRole : uint8_t {
  // Links between nodes: TLS 1.3 with a certificate on both sides. Names are not checked, because addresses change and
  // a node proves its name with the cluster secret (handshake.h).
  kPeer,
  kServer,  // the client ports
  // MIGRATE and the tools. Without an authority in the options it trusts the system's, and checks the server's name.
  kClient,
};

enum class ConnectionSide : uint8_t { kConnecting, kAccepting };
enum class ClientCertificate : uint8_t { kIgnored, kOptional, kRequired };

// The files are PEM. An empty string means none, or OpenSSL's default.
struct TlsOptions {
  std::string cert_file = {};  // the certificate, then any intermediate ones
  std::string key_file = {};
  std::string key_password = {};
  std::string ca_cert_file = {};
  std::string ca_cert_dir = {};  // kPeer uses it only without ca_cert_file
  // For outgoing connections; kPeer uses them only if cert_file is restricted to servers.
  std::string client_cert_file = {};
  std::string client_key_file = {};
  std::string client_key_password = {};

  // --- kServer and kClient
  std::string protocols = {};
  std::string ciphers = {};       // up to TLS 1.2
  std::string ciphersuites = {};  // TLS 1.3

  // --- kServer
  ClientCertificate client_certificate = ClientCertificate::kRequired;
  std::string dh_params_file = {};
  bool prefer_server_ciphers = false;
  bool session_caching = true;
  long session_cache_size = 20480;
  long session_timeout_s = 300;

  // --- kClient
  std::string server_name = {};  // replaces the host in SNI and in the name check
  bool insecure = false;         // accepts any certificate
  // Set by tools, to "--" for example: errors name flags instead of directives, and the terminal is asked for
  // passwords.
  std::string flag_prefix = {};

  // After so many records a side that sends takes a new key: RFC 8446 (5.5) allows AES-GCM 2^24.5 of them, which a node
  // that sends a record per turn has sent within hours.
  uint64_t records_per_key = uint64_t{1} << 22;
};

struct CertificateExpiry {
  int64_t time_s = 0;  // Unix time
  std::string subject;
  std::string serial;  // hexadecimal

  auto operator<=>(const CertificateExpiry&) const = default;
};

class TlsContext {
 public:
  // Errors name the directive and its value. A certificate outside its validity period is no error here.
  static Result<std::shared_ptr<const TlsContext>> open(const TlsOptions& options, TlsRole role = TlsRole::kPeer);
  ~TlsContext();
  TlsContext(const TlsContext&) = delete;
  TlsContext& operator=(const TlsContext&) = delete;

  // The caller owns the result, which may outlive the context. `host` is the server that kClient connects to.
  ssl_st* new_connection(ConnectionSide side, const std::string& host = {}) const;
  // Fails if the context's own certificate has expired or is not valid yet.
  Result<> check_validity_period() const;
  // Of its own certificates and their issuers, the earliest first.
  const std::set<CertificateExpiry>& expiries() const { return expiries_; }

  ssl_ctx_st* get() const { return context_; }
  TlsRole role() const { return role_; }
  uint64_t records_per_key() const { return options_.records_per_key; }

 private:
  TlsContext(TlsOptions options, TlsRole role);
  Result<> load_for_peers();

  const TlsOptions options_;
  const TlsRole role_;
  ssl_ctx_st* const context_;
  ssl_ctx_st* connecting_context_ = nullptr;  // of a peer that connects with client_cert_file
  std::set<CertificateExpiry> expiries_;
};

}  // namespace capstan::cluster
