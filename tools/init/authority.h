// A cluster's own certificate authority, and its random secrets. All functions throw on failure.
#pragma once

#include <string>
#include <vector>

#include "cluster/net/openssl.h"

namespace capstan::tools::init {

struct PemPair {
  std::string certificate;
  std::string key;
};

class Authority {
 public:
  static PemPair create();
  explicit Authority(const PemPair& pem);

  // For both ends of a connection, with a new key. The certificate is valid for each of `hosts`.
  PemPair issue(const std::string& name, const std::vector<std::string>& hosts, int days) const;

 private:
  cluster::OwnedCertificate certificate_;
  cluster::OwnedKey key_;
};

// 256 bits in hexadecimal.
std::string random_secret();

}  // namespace capstan::tools::init
