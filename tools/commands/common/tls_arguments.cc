#include "tools/commands/common/tls_arguments.h"

namespace capstan::tools {

void TlsArguments::define(CLI::App& command, const std::string& prefix) {
  options_.flag_prefix = prefix;
  flag_ = command.add_flag(prefix + "tls", enabled_, "Connect with TLS")->group("TLS");
  const auto add = [&](const char* name, std::string& value, const char* help) {
    command.add_option(prefix + name, value, help)->needs(flag_)->group("TLS");
  };
  add("cacert", options_.ca_cert_file, "A file of trusted CA certificates; by default the system's");
  add("cacertdir", options_.ca_cert_dir, "A directory of trusted CA certificates");
  add("cert", options_.cert_file, "The client certificate");
  add("key", options_.key_file, "Its private key");
  add("sni", options_.server_name, "The server's name, if it differs from the host");
  add("tls-ciphers", options_.ciphers, "The ciphers for TLS 1.2");
  add("tls-ciphersuites", options_.ciphersuites, "The cipher suites for TLS 1.3");
  command.add_flag(prefix + "insecure", options_.insecure, "Accept any server certificate")->needs(flag_)->group("TLS");
}

std::shared_ptr<TlsFiles> TlsArguments::load() const {
  return enabled_ ? std::make_shared<TlsFiles>(options_) : nullptr;
}

}  // namespace capstan::tools
