#include "server/config/file_secret.h"

#include <openssl/asn1.h>
#include <openssl/err.h>
#include <openssl/pem.h>

#include "base/text_file.h"
#include "cluster/net/openssl.h"

namespace capstan {

Result<FileSecret> read_file_secret(const std::string& path) {
  const Result<std::string> text = read_text_file(path);
  if (!text) return text.error();
  FileSecret secret{.verbatim = text->substr(0, text->find_last_not_of("\r\n") + 1)};
  for (const std::string& line : visible_lines(*text)) {
    if (!line.empty()) secret.value.append(secret.value.empty() ? "" : "\n").append(line);
  }
  if (secret.value.empty()) return Error{ErrorCode::kInvalid, path + " is empty"};
  return secret;
}

std::string_view other_spelling(std::span<const FileSecret> secrets, std::string_view password) {
  const auto matches = [password](const std::string& text) {
    return text.size() == password.size() && CRYPTO_memcmp(text.data(), password.data(), text.size()) == 0;
  };
  for (const FileSecret& secret : secrets) {
    if (matches(secret.value)) return secret.verbatim;
    if (matches(secret.verbatim)) return secret.value;
  }
  return password;
}

std::string_view password_defect(std::string_view password) {
  if (password.contains('\n')) return "has several lines, which all belong to the password";
  while (!password.empty()) {
    unsigned long character = 0;
    const int bytes = UTF8_getc(reinterpret_cast<const unsigned char*>(password.data()),
                                static_cast<int>(password.size()), &character);
    if (bytes <= 0) return "is not UTF-8 text";
    password.remove_prefix(static_cast<size_t>(bytes));
  }
  return {};
}

bool opens_private_key(const std::string& path, std::string password) {
  const cluster::OwnedBio file(BIO_new_file(path.c_str(), "r"));
  const cluster::OwnedKey key(file ? PEM_read_bio_PrivateKey(file.get(), nullptr, nullptr, password.data()) : nullptr);
  ERR_clear_error();
  return key != nullptr;
}

}  // namespace capstan
