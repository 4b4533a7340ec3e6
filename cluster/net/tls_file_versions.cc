#include "cluster/net/tls_file_versions.h"

#include <sys/stat.h>

namespace capstan::cluster {

std::string tls_file_versions(const TlsOptions& options) {
  std::string versions;
  for (const std::string* const path :
       {&options.ca_cert_file, &options.ca_cert_dir, &options.cert_file, &options.key_file, &options.client_cert_file,
        &options.client_key_file, &options.dh_params_file}) {
    struct stat file {};
    if (stat(path->c_str(), &file) == 0 && S_ISFIFO(file.st_mode)) return "";
    versions += std::to_string(file.st_ino) + " " + std::to_string(file.st_size) + " " + std::to_string(file.st_ctime) +
                "." + std::to_string(file.st_ctim.tv_nsec) + " ";
  }
  return versions;
}

}  // namespace capstan::cluster
