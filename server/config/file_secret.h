// A password or cluster secret that is read from a file (docs/reference/configuration.md, "Secrets").
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "base/result.h"

namespace capstan {

struct FileSecret {
  std::string value;  // as an editor shows it
  // Without only the final line ends. It is valid too, because released versions and `$(cat file)` read a file this
  // way.
  std::string verbatim;
};

// A blank file is an error, because it would leave the server without a password.
Result<FileSecret> read_file_secret(const std::string& path);

// If the password is one spelling of one of the secrets, returns the other. Otherwise returns the password.
std::string_view other_spelling(std::span<const FileSecret> secrets, std::string_view password);

// Says why users probably cannot type this password. Empty if they can.
std::string_view password_defect(std::string_view password);

// Whether the password decrypts the private key in this PEM file.
bool opens_private_key(const std::string& path, std::string password);

}  // namespace capstan
