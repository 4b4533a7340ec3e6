#include "cluster/net/tls_context.h"

#include <dirent.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509_vfy.h>
#include <openssl/x509v3.h>
#include <strings.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <span>
#include <sstream>

#include "base/check.h"
#include "cluster/net/openssl.h"

namespace capstan::cluster {
namespace {

// What is received at once: some records. OpenSSL's own buffer holds one. A server has many connections.
constexpr size_t kReadAheadBytes = 64 << 10;
constexpr size_t kServerReadBytes = 32 << 10;

// An option under the name that the user gave it.
struct NamedOption {
  std::string name;
  std::string value;

  std::string text() const { return name + " " + value; }
  Error error(const std::string& why) const {
    ERR_clear_error();
    return Error{ErrorCode::kInvalid, text() + ": " + why};
  }
  Error unreadable(const std::string& what) const {
    const bool exists = ::access(value.c_str(), R_OK) == 0;
    return error("no " + what + " can be read: " + take_openssl_error() +
                 (exists ? "; it must be PEM text with LF or CRLF line ends" : ""));
  }
};

NamedOption named(const TlsOptions& options, const char* directive, const char* flag, const std::string& value) {
  return {options.flag_prefix.empty() ? directive : options.flag_prefix + flag, value};
}

struct KeyPair {
  NamedOption certificate;
  NamedOption key;
  std::string password;
  bool may_prompt = false;
  bool password_asked = false;
};

KeyPair key_pair(const TlsOptions& options, ConnectionSide side) {
  if (side == ConnectionSide::kConnecting && !(options.client_cert_file + options.client_key_file).empty()) {
    return {{"tls-client-cert-file", options.client_cert_file},
            {"tls-client-key-file", options.client_key_file},
            options.client_key_password};
  }
  return {named(options, "tls-cert-file", "cert", options.cert_file),
          named(options, "tls-key-file", "key", options.key_file), options.key_password, !options.flag_prefix.empty()};
}

// Without it, OpenSSL would ask for a password at the terminal.
int give_password(char* to, int size, int, void* from) {
  auto* const pair = static_cast<KeyPair*>(from);
  if (pair == nullptr) return -1;
  if (pair->may_prompt) return PEM_def_callback(to, size, 0, nullptr);
  pair->password_asked = true;
  const size_t bytes = pair->password.size();
  if (bytes == 0 || bytes > static_cast<size_t>(size)) return -1;
  pair->password.copy(to, bytes);
  return static_cast<int>(bytes);
}

SSL_CTX* new_ssl_context(TlsRole role) {
  SSL_CTX* const context = SSL_CTX_new(TLS_method());
  CHECK(context != nullptr);
  SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION);
  SSL_CTX_set_default_passwd_cb(context, &give_password);
  // Else two calls of recv() per record.
  SSL_CTX_set_read_ahead(context, 1);
  SSL_CTX_set_default_read_buffer_len(context, role == TlsRole::kServer ? kServerReadBytes : kReadAheadBytes);
  return context;
}

void disable_resumption(SSL_CTX* context) {
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  SSL_CTX_set_options(context, SSL_OP_NO_TICKET);
  CHECK(SSL_CTX_set_num_tickets(context, 0) == 1);
}

Result<> load_key_pair(SSL_CTX* context, KeyPair pair) {
  if (pair.certificate.value.empty()) return pair.key.error("it needs " + pair.certificate.name);
  if (pair.key.value.empty()) return pair.certificate.error("it needs " + pair.key.name);
  if (SSL_CTX_use_certificate_chain_file(context, pair.certificate.value.c_str()) != 1)
    return pair.certificate.unreadable("certificate");
  const OwnedBio file(BIO_new_file(pair.key.value.c_str(), "r"));
  const OwnedKey key(file ? PEM_read_bio_PrivateKey(file.get(), nullptr, &give_password, &pair) : nullptr);
  if (!key) {
    Error error = pair.key.unreadable("key");
    if (pair.password_asked) error.message += " (is " + pair.key.name + "-pass right?)";
    return error;
  }
  if (X509_check_private_key(SSL_CTX_get0_certificate(context), key.get()) != 1)
    return pair.key.error("it is not the key of " + pair.certificate.text());
  if (SSL_CTX_use_PrivateKey(context, key.get()) == 1) return {};
  return pair.key.error("the key cannot be used: " + take_openssl_error());
}

bool has_authorities(const TlsOptions& options) {
  return !options.ca_cert_file.empty() || !options.ca_cert_dir.empty();
}

Result<> load_authorities(SSL_CTX* context, const TlsOptions& options) {
  if (!options.ca_cert_file.empty() && SSL_CTX_load_verify_file(context, options.ca_cert_file.c_str()) != 1)
    return named(options, "tls-ca-cert-file", "cacert", options.ca_cert_file).unreadable("certificate");
  if (options.ca_cert_dir.empty()) return {};
  // OpenSSL looks into the directory only during a handshake.
  const NamedOption directory = named(options, "tls-ca-cert-dir", "cacertdir", options.ca_cert_dir);
  const Owned<DIR, closedir> opened(opendir(directory.value.c_str()));
  if (!opened) return directory.error(std::strerror(errno));
  if (SSL_CTX_load_verify_dir(context, directory.value.c_str()) != 1) return directory.unreadable("certificate");
  return {};
}

Result<> set_protocols(SSL_CTX* context, const TlsOptions& options) {
  constexpr std::pair<const char*, uint64_t> kVersions[] = {{"TLSv1", SSL_OP_NO_TLSv1},
                                                            {"TLSv1.1", SSL_OP_NO_TLSv1_1},
                                                            {"TLSv1.2", SSL_OP_NO_TLSv1_2},
                                                            {"TLSv1.3", SSL_OP_NO_TLSv1_3}};
  uint64_t enabled = 0;
  std::istringstream words(options.protocols);
  for (std::string word; words >> word;) {
    const auto* const version = std::find_if(std::begin(kVersions), std::end(kVersions), [&word](const auto& known) {
      return strcasecmp(known.first, word.c_str()) == 0;
    });
    if (version == std::end(kVersions))
      return NamedOption{"tls-protocols", word}.error("expected TLSv1, TLSv1.1, TLSv1.2 or TLSv1.3");
    enabled |= version->second;
  }
  if (enabled == 0) enabled = SSL_OP_NO_TLSv1_2 | SSL_OP_NO_TLSv1_3;
  SSL_CTX_set_options(context, SSL_OP_NO_SSL_MASK & ~enabled);
  return {};
}

Result<> set_ciphers(SSL_CTX* context, const TlsOptions& options) {
  if (!options.ciphers.empty() && SSL_CTX_set_cipher_list(context, options.ciphers.c_str()) != 1)
    return named(options, "tls-ciphers", "tls-ciphers", options.ciphers).error("no cipher matches");
  if (!options.ciphersuites.empty() && SSL_CTX_set_ciphersuites(context, options.ciphersuites.c_str()) != 1)
    return named(options, "tls-ciphersuites", "tls-ciphersuites", options.ciphersuites).error("no cipher matches");
  return {};
}

Result<> load_dh_parameters(SSL_CTX* context, const TlsOptions& options) {
  if (options.dh_params_file.empty()) {
    SSL_CTX_set_dh_auto(context, 1);
    return {};
  }
  const OwnedBio file(BIO_new_file(options.dh_params_file.c_str(), "r"));
  EVP_PKEY* const parameters = file ? PEM_read_bio_Parameters(file.get(), nullptr) : nullptr;
  if (parameters != nullptr && EVP_PKEY_is_a(parameters, "DH") == 1 &&
      SSL_CTX_set0_tmp_dh_pkey(context, parameters) == 1) {
    return {};
  }
  EVP_PKEY_free(parameters);
  return NamedOption{"tls-dh-params-file", options.dh_params_file}.error("no usable DH parameters can be read");
}

Result<> load_for_server(SSL_CTX* context, const TlsOptions& options) {
  if (options.client_certificate != ClientCertificate::kIgnored) {
    const bool required = options.client_certificate == ClientCertificate::kRequired;
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER | (required ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0), nullptr);
  }
  if (options.prefer_server_ciphers) SSL_CTX_set_options(context, SSL_OP_CIPHER_SERVER_PREFERENCE);
  constexpr unsigned char kSessionContext[] = "capstan";
  CHECK(SSL_CTX_set_session_id_context(context, kSessionContext, sizeof kSessionContext) == 1);
  SSL_CTX_sess_set_cache_size(context, options.session_cache_size);
  SSL_CTX_set_timeout(context, options.session_timeout_s);
  if (!options.session_caching) disable_resumption(context);
  if (Result<> loaded = load_dh_parameters(context, options); !loaded) return loaded;
  return load_key_pair(context, key_pair(options, ConnectionSide::kAccepting));
}

Result<> load_for_client(SSL_CTX* context, const TlsOptions& options) {
  if (options.server_name.size() > TLSEXT_MAXLEN_host_name)
    return NamedOption{options.flag_prefix + "sni", options.server_name}.error("the name is too long");
  if (!options.insecure) SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nullptr);
  if (!options.insecure && !has_authorities(options)) CHECK(SSL_CTX_set_default_verify_paths(context) == 1);
  const KeyPair pair = key_pair(options, ConnectionSide::kConnecting);
  return pair.certificate.value.empty() && pair.key.value.empty() ? Result<>() : load_key_pair(context, pair);
}

// As the other nodes will do.
Result<> check_as_peer(SSL_CTX* context, const TlsOptions& options, ConnectionSide side) {
  STACK_OF(X509)* chain = nullptr;
  CHECK(SSL_CTX_get0_chain_certs(context, &chain) == 1);
  const Owned<X509_STORE_CTX, X509_STORE_CTX_free> check(X509_STORE_CTX_new());
  CHECK(check != nullptr && X509_STORE_CTX_init(check.get(), SSL_CTX_get_cert_store(context),
                                                SSL_CTX_get0_certificate(context), chain) == 1);
  X509_STORE_CTX_set_flags(check.get(), X509_V_FLAG_NO_CHECK_TIME);
  const int purpose = side == ConnectionSide::kAccepting ? X509_PURPOSE_SSL_SERVER : X509_PURPOSE_SSL_CLIENT;
  CHECK(X509_STORE_CTX_set_purpose(check.get(), purpose) == 1);
  if (X509_verify_cert(check.get()) == 1) return {};
  const std::string trusted = options.ca_cert_file.empty() ? "tls-ca-cert-dir " + options.ca_cert_dir
                                                           : "tls-ca-cert-file " + options.ca_cert_file;
  const NamedOption certificate = key_pair(options, side).certificate;
  return certificate.error("no other node will take it, if it trusts " + trusted + " as this one does: " +
                           X509_verify_cert_error_string(X509_STORE_CTX_get_error(check.get())));
}

Result<> load_peer_side(SSL_CTX* context, TlsOptions options, ConnectionSide side) {
  CHECK(SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) == 1 &&
        SSL_CTX_set_max_proto_version(context, TLS1_3_VERSION) == 1);
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nullptr);
  // Links are few and live long, and a resumed one would show no certificate.
  disable_resumption(context);
  if (!options.ca_cert_file.empty()) options.ca_cert_dir.clear();
  if (Result<> loaded = load_key_pair(context, key_pair(options, side)); !loaded) return loaded;
  if (Result<> loaded = load_authorities(context, options); !loaded) return loaded;
  return check_as_peer(context, options, side);
}

Result<> check_dates(const SSL_CTX* context, const NamedOption& file) {
  const X509* const certificate = context == nullptr ? nullptr : SSL_CTX_get0_certificate(context);
  if (certificate == nullptr) return {};
  if (X509_cmp_current_time(X509_get0_notAfter(certificate)) < 0) return file.error("the certificate has expired");
  if (X509_cmp_current_time(X509_get0_notBefore(certificate)) > 0)
    return file.error("the certificate is not valid yet");
  return {};
}

std::string serial_of(const X509* certificate) {
  const ASN1_INTEGER* const serial = X509_get0_serialNumber(certificate);
  std::string text;
  for (const unsigned char byte : std::span(ASN1_STRING_get0_data(serial), ASN1_STRING_length(serial))) {
    for (const int digit : {byte >> 4, byte & 15}) text += "0123456789ABCDEF"[digit];
  }
  return text;
}

// Only the chain counts, because a bundle may have unrelated authorities. Verifying builds it, whatever the result.
void add_expiries(SSL_CTX* context, std::set<CertificateExpiry>& expiries) {
  X509* const own = context == nullptr ? nullptr : SSL_CTX_get0_certificate(context);
  if (own == nullptr) return;
  STACK_OF(X509)* intermediates = nullptr;
  SSL_CTX_get0_chain_certs(context, &intermediates);
  const Owned<X509_STORE_CTX, X509_STORE_CTX_free> check(X509_STORE_CTX_new());
  CHECK(check && X509_STORE_CTX_init(check.get(), SSL_CTX_get_cert_store(context), own, intermediates) == 1);
  X509_verify_cert(check.get());
  ERR_clear_error();
  const STACK_OF(X509)* const chain = X509_STORE_CTX_get0_chain(check.get());
  for (int i = 0; i < sk_X509_num(chain); ++i) {
    const X509* const certificate = sk_X509_value(chain, i);
    std::tm end{};
    if (ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &end) != 1) continue;
    char subject[256] = "";
    X509_NAME_oneline(X509_get_subject_name(certificate), subject, sizeof subject);
    expiries.insert({timegm(&end), subject, serial_of(certificate)});
  }
}

}  // namespace

TlsContext::TlsContext(TlsOptions options, TlsRole role)
    : options_(std::move(options)), role_(role), context_(new_ssl_context(role)) {
  CHECK(options_.records_per_key > 0);
}

TlsContext::~TlsContext() {
  SSL_CTX_free(context_);
  SSL_CTX_free(connecting_context_);
}

Result<std::shared_ptr<const TlsContext>> TlsContext::open(const TlsOptions& options, TlsRole role) {
  const std::shared_ptr<TlsContext> made(new TlsContext(options, role));
  ERR_clear_error();
  if (role == TlsRole::kPeer) {
    if (const Result<> loaded = made->load_for_peers(); !loaded) return loaded.error();
  } else {
    const auto load_for_role = role == TlsRole::kServer ? &load_for_server : &load_for_client;
    for (const auto step : {&set_protocols, &set_ciphers, load_for_role, &load_authorities}) {
      if (const Result<> done = step(made->get(), options); !done) return done.error();
    }
  }
  for (SSL_CTX* const each : {made->context_, made->connecting_context_}) add_expiries(each, made->expiries_);
  return std::shared_ptr<const TlsContext>(made);
}

Result<> TlsContext::load_for_peers() {
  if (Result<> loaded = load_peer_side(context_, options_, ConnectionSide::kAccepting); !loaded) return loaded;
  if (check_as_peer(context_, options_, ConnectionSide::kConnecting)) return {};
  connecting_context_ = new_ssl_context(role_);
  return load_peer_side(connecting_context_, options_, ConnectionSide::kConnecting);
}

SSL* TlsContext::new_connection(ConnectionSide side, const std::string& host) const {
  const bool connects = side == ConnectionSide::kConnecting;
  SSL* const ssl = SSL_new(connects && connecting_context_ != nullptr ? connecting_context_ : context_);
  CHECK(ssl != nullptr);
  connects ? SSL_set_connect_state(ssl) : SSL_set_accept_state(ssl);
  if (role_ != TlsRole::kClient) return ssl;
  const std::string& name = options_.server_name.empty() ? host : options_.server_name;
  const Owned<ASN1_OCTET_STRING, ASN1_OCTET_STRING_free> address(a2i_IPADDRESS(name.c_str()));
  if (!address) SSL_set_tlsext_host_name(ssl, name.c_str());
  // Anybody can get a certificate from a public authority.
  if (!has_authorities(options_)) CHECK(SSL_set1_host(ssl, name.c_str()) == 1);
  return ssl;
}

Result<> TlsContext::check_validity_period() const {
  const NamedOption outgoing = key_pair(options_, ConnectionSide::kConnecting).certificate;
  if (role_ == TlsRole::kClient) return check_dates(context_, outgoing);
  if (Result<> valid = check_dates(connecting_context_, outgoing); !valid) return valid;
  return check_dates(context_, key_pair(options_, ConnectionSide::kAccepting).certificate);
}

}  // namespace capstan::cluster
