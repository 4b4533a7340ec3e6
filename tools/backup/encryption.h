// Encrypts the files of a location with AES-256-GCM (docs/reference/backup.md, "Encryption"; docs/internals/tools.md,
// "Backup format").
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "tools/backup/object_store.h"

namespace capstan::backup {

// Returns the 32 bytes of the digest.
std::string hmac_sha256(std::string_view key, std::string_view text);

// The keys of a key file. An empty key stands for no encryption.
class Keyring {
 public:
  // Without a path, it holds only the empty key. Throws if the file is unreadable or malformed.
  explicit Keyring(std::string path);

  const std::string& key_for_new_files() const { return keys_.front(); }
  // Both throw KeyError unless the keyring opens this file.
  const std::string& find(std::string_view key_id, const std::string& file) const;
  void accept_unencrypted(const std::string& file) const;

 private:
  std::string path_;
  std::vector<std::string> keys_;
};

// Encrypts what is written, and authenticates what is read. Listed sizes remain those of the stored files.
std::unique_ptr<ObjectStore> with_encryption(std::unique_ptr<ObjectStore> store, Keyring keys);

}  // namespace capstan::backup
