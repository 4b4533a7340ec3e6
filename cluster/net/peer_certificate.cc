#include "cluster/net/peer_certificate.h"

#include <openssl/x509v3.h>

#include "cluster/net/openssl.h"

namespace capstan::cluster {
namespace {

void add_as_utf8(const ASN1_STRING* name, std::vector<std::string>& names) {
  unsigned char* bytes = nullptr;
  const int size = ASN1_STRING_to_UTF8(&bytes, name);
  if (size > 0) names.emplace_back(reinterpret_cast<const char*>(bytes), static_cast<size_t>(size));
  OPENSSL_free(bytes);
}

void add_common_name(const X509* certificate, std::vector<std::string>& names) {
  const X509_NAME* const subject = X509_get_subject_name(certificate);
  const int index = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
  if (index >= 0) add_as_utf8(X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, index)), names);
}

void add_uris(const X509* certificate, std::vector<std::string>& names) {
  const Owned<GENERAL_NAMES, GENERAL_NAMES_free> alternatives(
      static_cast<GENERAL_NAMES*>(X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)));
  for (int i = 0; i < sk_GENERAL_NAME_num(alternatives.get()); ++i) {
    const GENERAL_NAME* const name = sk_GENERAL_NAME_value(alternatives.get(), i);
    if (name->type == GEN_URI) add_as_utf8(name->d.uniformResourceIdentifier, names);
  }
}

}  // namespace

std::vector<std::string> peer_names(const ssl_st* connection, CertificateField field) {
  std::vector<std::string> names;
  if (connection == nullptr || field == CertificateField::kNone) return names;
  const X509* const certificate = SSL_get0_peer_certificate(connection);
  if (certificate == nullptr || SSL_get_verify_result(connection) != X509_V_OK) return names;
  field == CertificateField::kCommonName ? add_common_name(certificate, names) : add_uris(certificate, names);
  ERR_clear_error();  // an error of a malformed name would be taken for one of the next read
  return names;
}

}  // namespace capstan::cluster
