#include "tools/init/authority.h"

#include <absl/strings/escaping.h>
#include <absl/strings/str_join.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>

#include <stdexcept>

#include "cluster/net/address.h"

namespace capstan::tools::init {
namespace {

using Extensions = std::vector<std::pair<int, std::string>>;

void require_openssl(bool has_succeeded) {
  if (!has_succeeded) throw std::runtime_error("OpenSSL failed: " + cluster::take_openssl_error());
}

unsigned char* unsigned_data(std::string& text) { return reinterpret_cast<unsigned char*>(text.data()); }

template <typename Write>
std::string pem_text(Write write) {
  const cluster::OwnedBio out(BIO_new(BIO_s_mem()));
  require_openssl(out && write(out.get()) == 1);
  std::string text(BIO_ctrl_pending(out.get()), '\0');
  require_openssl(BIO_read(out.get(), text.data(), static_cast<int>(text.size())) > 0);
  return text;
}

cluster::OwnedBio reader_of(const std::string& text) {
  return cluster::OwnedBio(BIO_new_mem_buf(text.data(), static_cast<int>(text.size())));
}

// It is valid from yesterday on, for machines whose clocks are behind.
cluster::OwnedCertificate unsigned_certificate(std::string name, int days, EVP_PKEY* key) {
  constexpr int kSerialBits = 127;
  cluster::OwnedCertificate certificate(X509_new());
  X509* const made = certificate.get();
  const cluster::Owned<BIGNUM, BN_free> serial(BN_new());
  require_openssl(made != nullptr && serial && key != nullptr);
  require_openssl(X509_set_version(made, X509_VERSION_3) == 1 && X509_set_pubkey(made, key) == 1);
  require_openssl(BN_rand(serial.get(), kSerialBits, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) == 1);
  require_openssl(BN_to_ASN1_INTEGER(serial.get(), X509_get_serialNumber(made)) != nullptr);
  require_openssl(X509_time_adj_ex(X509_getm_notBefore(made), -1, 0, nullptr) != nullptr);
  require_openssl(X509_time_adj_ex(X509_getm_notAfter(made), days, 0, nullptr) != nullptr);
  X509_NAME* const subject = X509_get_subject_name(made);
  require_openssl(X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_ASC, unsigned_data(name), -1, -1, 0) == 1);
  return certificate;
}

// Without an issuer, the certificate signs itself.
PemPair certify(const std::string& name, int days, const Extensions& extensions, X509* issuer, EVP_PKEY* issuer_key) {
  const cluster::OwnedKey key(EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256"));
  const cluster::OwnedCertificate made = unsigned_certificate(name, days, key.get());
  if (issuer == nullptr) {
    issuer = made.get();
    issuer_key = key.get();
  }
  if (ASN1_TIME_compare(X509_get0_notAfter(made.get()), X509_get0_notAfter(issuer)) > 0)
    throw std::runtime_error("ca.crt expires within " + std::to_string(days) + " days: lower --days, or change the CA");
  require_openssl(X509_set_issuer_name(made.get(), X509_get_subject_name(issuer)) == 1);
  X509V3_CTX context{};
  X509V3_set_ctx(&context, issuer, made.get(), nullptr, nullptr, 0);
  for (const auto& [id, value] : extensions) {
    const cluster::Owned<X509_EXTENSION, X509_EXTENSION_free> extension(
        X509V3_EXT_conf_nid(nullptr, &context, id, value.c_str()));
    require_openssl(extension && X509_add_ext(made.get(), extension.get(), -1) == 1);
  }
  require_openssl(X509_sign(made.get(), issuer_key, EVP_sha256()) > 0);
  return {pem_text([&](BIO* out) { return PEM_write_bio_X509(out, made.get()); }), pem_text([&](BIO* out) {
            return PEM_write_bio_PrivateKey(out, key.get(), nullptr, nullptr, 0, nullptr, nullptr);
          })};
}

}  // namespace

// The name is unique, so that a client can trust several clusters.
PemPair Authority::create() {
  constexpr int kTwentyYears = 7305;
  return certify("Capstan CA " + random_secret().substr(0, 8), kTwentyYears,
                 {{NID_basic_constraints, "critical,CA:TRUE,pathlen:0"},
                  {NID_key_usage, "critical,keyCertSign,cRLSign"},
                  {NID_subject_key_identifier, "hash"}},
                 nullptr, nullptr);
}

Authority::Authority(const PemPair& pem)
    : certificate_(PEM_read_bio_X509(reader_of(pem.certificate).get(), nullptr, nullptr, nullptr)),
      key_(PEM_read_bio_PrivateKey(reader_of(pem.key).get(), nullptr, nullptr, nullptr)) {
  if (!certificate_ || !key_ || X509_check_private_key(certificate_.get(), key_.get()) != 1)
    throw std::runtime_error("ca.crt and ca.key are not a certificate and its key: " + cluster::take_openssl_error());
}

PemPair Authority::issue(const std::string& name, const std::vector<std::string>& hosts, int days) const {
  const std::string alternative_names = absl::StrJoin(hosts, ",", [](std::string* out, const std::string& host) {
    *out += (cluster::is_ip_address(host) ? "IP:" : "DNS:") + host;
  });
  return certify(name, days,
                 {{NID_basic_constraints, "critical,CA:FALSE"},
                  {NID_key_usage, "critical,digitalSignature"},
                  {NID_ext_key_usage, "serverAuth,clientAuth"},
                  {NID_subject_key_identifier, "hash"},
                  {NID_authority_key_identifier, "keyid"},
                  {NID_subject_alt_name, alternative_names}},
                 certificate_.get(), key_.get());
}

std::string random_secret() {
  constexpr int kBytes = 32;
  std::string bytes(kBytes, '\0');
  require_openssl(RAND_priv_bytes(unsigned_data(bytes), kBytes) == 1);
  return absl::BytesToHexString(bytes);
}

}  // namespace capstan::tools::init
