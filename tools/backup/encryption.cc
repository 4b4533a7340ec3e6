#include "tools/backup/encryption.h"

#include <absl/strings/ascii.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>

#include <algorithm>
#include <optional>

#include "base/bytes.h"
#include "base/digits.h"
#include "base/hash.h"
#include "base/text_file.h"

namespace capstan::backup {
namespace {

constexpr std::string_view kPlainStart{"CAPSTANB\1\0\0\0", 12};
constexpr std::string_view kReshardedPlainStart{"CAPSTANB\3\0\0\0", 12};
constexpr std::string_view kEncryptedStart{"CAPSTANB\2\0\0\0", 12};
constexpr size_t kKeyBytes = 32;
constexpr size_t kKeyIdBytes = 8;
constexpr size_t kSaltBytes = 32;
constexpr size_t kChunkBytes = 64 << 10;
constexpr size_t kTagBytes = 16;

const unsigned char* octets(std::string_view bytes) { return reinterpret_cast<const unsigned char*>(bytes.data()); }
unsigned char* writable_octets(std::string& bytes) { return reinterpret_cast<unsigned char*>(bytes.data()); }

void check_openssl(bool succeeded) {
  if (!succeeded) throw std::runtime_error("OpenSSL cannot provide AES-256-GCM, HMAC-SHA256 or random numbers");
}

std::string id_of_key(std::string_view key) { return hmac_sha256(key, "capstan key id").substr(0, kKeyIdBytes); }

// Seals or opens the chunks of one file, in order. The file's key depends on its random salt and its name, so nonces
// never repeat under a key, and a file fails under another name. The nonce fixes each chunk's place, and the end.
class ChunkCipher {
 public:
  ChunkCipher(std::string_view key, const std::string& salt, const std::string& name)
      : file_key_(hmac_sha256(key, "capstan file key" + salt + name)),
        context_(EVP_CIPHER_CTX_new(), &EVP_CIPHER_CTX_free) {
    check_openssl(context_ != nullptr);
  }

  std::string seal(std::string_view plain, bool last) {
    std::string sealed = transform(plain, last, true);
    std::string tag(kTagBytes, '\0');
    check_openssl(finish() && EVP_CIPHER_CTX_ctrl(context_.get(), EVP_CTRL_GCM_GET_TAG, kTagBytes, tag.data()) == 1);
    return sealed + tag;
  }

  // nullopt: the chunk is not authentic.
  std::optional<std::string> open(std::string_view sealed, bool last) {
    if (sealed.size() < kTagBytes) return std::nullopt;
    std::string plain = transform(sealed.substr(0, sealed.size() - kTagBytes), last, false);
    std::string tag(sealed.substr(plain.size()));
    check_openssl(EVP_CIPHER_CTX_ctrl(context_.get(), EVP_CTRL_GCM_SET_TAG, kTagBytes, tag.data()) == 1);
    if (!finish()) return std::nullopt;
    return plain;
  }

 private:
  std::string transform(std::string_view input, bool last, bool encrypts) {
    std::string nonce;
    Encoder(nonce).u64(chunks_++);
    Encoder(nonce).u32(last ? 1 : 0);
    check_openssl(EVP_CipherInit_ex(context_.get(), EVP_aes_256_gcm(), nullptr, octets(file_key_), octets(nonce),
                                    encrypts ? 1 : 0) == 1);
    std::string output(input.size(), '\0');
    int size = static_cast<int>(input.size());
    check_openssl(size == 0 ||
                  EVP_CipherUpdate(context_.get(), writable_octets(output), &size, octets(input), size) == 1);
    return output;
  }

  bool finish() {
    unsigned char none[kTagBytes];
    int size = 0;
    return EVP_CipherFinal_ex(context_.get(), none, &size) == 1;
  }

  const std::string file_key_;
  const std::unique_ptr<EVP_CIPHER_CTX, void (*)(EVP_CIPHER_CTX*)> context_;
  uint64_t chunks_ = 0;
};

std::string random_salt() {
  std::string salt(kSaltBytes, '\0');
  check_openssl(RAND_bytes(writable_octets(salt), kSaltBytes) == 1);
  return salt;
}

// The checksum tells a damaged key ID from that of an unknown key.
std::string encryption_header(const std::string& key_id, const std::string& salt) {
  std::string header = std::string(kEncryptedStart) + key_id + salt;
  Encoder(header).u64(hash64(header));
  return header;
}

class EncryptingWriter final : public ObjectWriter {
 public:
  EncryptingWriter(ObjectStore& store, const std::string& name, std::string_view key, const std::string& salt)
      : file_(store.create(name)), cipher_(key, salt, name) {
    file_->append(encryption_header(id_of_key(key), salt));
  }

  void append(std::string_view bytes) override {
    while (!bytes.empty()) {
      if (chunk_.size() == kChunkBytes) file_->append(cipher_.seal(std::exchange(chunk_, {}), false));
      const std::string_view part = bytes.substr(0, kChunkBytes - chunk_.size());
      chunk_ += part;
      bytes.remove_prefix(part.size());
    }
  }

  void commit() override {
    file_->append(cipher_.seal(chunk_, true));
    file_->commit();
  }

  void set_size_estimate(const std::function<uint64_t()>& estimate) override { file_->set_size_estimate(estimate); }

 private:
  const std::unique_ptr<ObjectWriter> file_;
  ChunkCipher cipher_;
  std::string chunk_;
};

// Returns no byte of an encrypted file before its chunk is authenticated.
class DecryptingReader {
 public:
  DecryptingReader(ObjectReader stored, std::string name, const Keyring& keys)
      : stored_(std::move(stored)), name_(std::move(name)), start_(stored_.take(kEncryptedStart.size())) {
    if (start_ == kEncryptedStart) {
      read_header(keys);
    } else if (start_ == kPlainStart || start_ == kReshardedPlainStart) {
      keys.accept_unencrypted(name_);
    }  // The reader of the blocks rejects any other start.
  }

  bool is_encrypted() const { return cipher_.has_value(); }

  std::string next() {
    if (!cipher_) return start_.empty() ? stored_.take(kChunkBytes) : std::exchange(start_, {});
    if (ended_) return "";
    const std::string sealed = stored_.take(kChunkBytes + kTagBytes);
    ended_ = stored_.at_end();
    std::optional<std::string> plain = cipher_->open(sealed, ended_);
    if (!plain) {
      throw DamagedFile(name_, "authentication failed near byte " + std::to_string(stored_.offset()) +
                                   "; the file was changed, truncated or renamed");
    }
    return std::move(*plain);
  }

 private:
  void read_header(const Keyring& keys) {
    const std::string key_id = stored_.take(kKeyIdBytes);
    const std::string salt = stored_.take(kSaltBytes);
    if (start_ + key_id + salt + stored_.take(sizeof(uint64_t)) != encryption_header(key_id, salt))
      throw DamagedFile(name_, "wrong checksum of the encryption header");
    cipher_.emplace(keys.find(key_id, name_), salt, name_);
  }

  ByteReader stored_;
  const std::string name_;
  std::string start_;
  std::optional<ChunkCipher> cipher_;
  bool ended_ = false;
};

class EncryptedStore final : public ObjectStore {
 public:
  EncryptedStore(std::unique_ptr<ObjectStore> store, Keyring keys) : store_(std::move(store)), keys_(std::move(keys)) {}

  std::vector<StoredObject> list(const std::string& prefix) override { return store_->list(prefix); }
  ObjectReader open(const StoredObject& object) override {
    const auto reader = std::make_shared<DecryptingReader>(store_->open(object), object.name, keys_);
    return [reader] { return reader->next(); };
  }
  ObjectReader open_encrypted(const StoredObject& object) override {
    const auto reader = std::make_shared<DecryptingReader>(store_->open(object), object.name, keys_);
    if (!reader->is_encrypted()) return ObjectStore::open_encrypted(object);
    return [reader] { return reader->next(); };
  }
  bool encrypts() const override { return !keys_.key_for_new_files().empty(); }
  std::unique_ptr<ObjectWriter> create(const std::string& name) override {
    if (!encrypts()) return store_->create(name);
    return std::make_unique<EncryptingWriter>(*store_, name, keys_.key_for_new_files(), random_salt());
  }
  void remove(const std::string& name) override { store_->remove(name); }

 private:
  const std::unique_ptr<ObjectStore> store_;
  const Keyring keys_;
};

std::string read_key_file(const std::string& path) {
  constexpr size_t kMaxBytes = 64 << 10;
  Result<std::string> text = read_text_file(path);
  if (!text) throw std::runtime_error("cannot read the key file: " + text.error().message);
  if (text->size() >= kMaxBytes) throw std::runtime_error(path + " is too large for a key file");
  return std::move(*text);
}

}  // namespace

std::string hmac_sha256(std::string_view key, std::string_view text) {
  std::string digest(kKeyBytes, '\0');
  check_openssl(HMAC(EVP_sha256(), key.data(), static_cast<int>(key.size()), octets(text), text.size(),
                     writable_octets(digest), nullptr) != nullptr);
  return digest;
}

Keyring::Keyring(std::string path) : path_(std::move(path)) {
  const std::string advice = "; a key is a line of 64 hexadecimal digits, as from `openssl rand -hex 32`";
  int number = 0;
  for (const std::string& line : visible_lines(path_.empty() ? "none" : read_key_file(path_))) {
    ++number;
    if (line.empty() || line.starts_with('#')) continue;
    const bool is_key = line.size() == 2 * kKeyBytes && std::all_of(line.begin(), line.end(), absl::ascii_isxdigit);
    if (!is_key && line != "none")
      throw std::runtime_error("line " + std::to_string(number) + " of " + path_ + " is not a key" + advice);
    keys_.push_back(is_key ? from_hex(absl::AsciiStrToLower(line)).value() : "");
  }
  if (keys_.empty()) throw std::runtime_error(path_ + " holds no key" + advice);
}

const std::string& Keyring::find(std::string_view key_id, const std::string& file) const {
  for (const std::string& key : keys_) {
    if (!key.empty() && id_of_key(key) == key_id) return key;
  }
  if (path_.empty()) throw KeyError(file + " is encrypted: give its key with --key-file");
  throw KeyError(file + " is encrypted with a key that is not in " + path_);
}

// Otherwise whoever can write to the location could substitute an unencrypted backup.
void Keyring::accept_unencrypted(const std::string& file) const {
  if (std::ranges::contains(keys_, "")) return;
  throw KeyError(file + " is not encrypted. To accept such files beside encrypted ones, end " + path_ +
                 " with the line `none`");
}

std::unique_ptr<ObjectStore> with_encryption(std::unique_ptr<ObjectStore> store, Keyring keys) {
  return std::make_unique<EncryptedStore>(std::move(store), std::move(keys));
}

}  // namespace capstan::backup
