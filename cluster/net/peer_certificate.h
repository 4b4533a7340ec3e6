// The names in the certificate that the other side of a TLS connection has presented.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

struct ssl_st;  // OpenSSL's SSL

namespace capstan::cluster {

enum class CertificateField : uint8_t {
  kNone,
  kCommonName,  // the subject's first one
  kUri,         // each one among the subject's alternative names
};

// Returns none for a plain connection (nullptr), or without a verified certificate. A name keeps any zero bytes, so it
// cannot pass for a shorter one.
std::vector<std::string> peer_names(const ssl_st* connection, CertificateField field);

}  // namespace capstan::cluster
