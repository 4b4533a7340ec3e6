#include "server/table/once.h"

#include "base/bytes.h"
#include "base/hash.h"

namespace capstan {
namespace {

constexpr uint8_t kVersion = 1;
// It begins as a token of the empty user name, which no user has. The rest keeps it apart from binary shared names.
constexpr std::string_view kUserIdPrefix("\0\0\xffID:", 6);

}  // namespace

// The first byte keeps tokens apart from the names that applications use with ID.
void RequestId::bind_token(std::string_view user, uint32_t its_ttl_ms) {
  std::string name(1, '\0');
  Encoder(name).bytes(user);
  client.insert(0, name);
  ttl_ms = its_ttl_ms;
}

void RequestId::bind_name(std::string_view user) {
  std::string name(kUserIdPrefix);
  Encoder(name).bytes(user);
  client.insert(0, name);
}

bool RequestId::is_shared() const { return !is_token() && !client.starts_with(kUserIdPrefix); }

std::string_view RequestId::shared_name() const {
  if (!client.starts_with(kUserIdPrefix)) return {};
  Decoder in(std::string_view(client).substr(kUserIdPrefix.size()));
  in.bytes();  // the user
  const std::string_view name = in.rest();
  // A client must not reach another user's entry by its stored name.
  return name.starts_with(kUserIdPrefix) ? std::string_view() : name;
}

std::string RequestId::encode_claim(uint64_t hash) const {
  std::string bytes;
  Encoder out(bytes);
  out.u64(serial);
  out.u64(hash);
  if (is_token()) out.u32(ttl_ms);
  return bytes;
}

uint64_t hash_command(std::span<const std::string_view> words, uint64_t before) {
  uint64_t hash = mix64(before, words.size());
  for (const std::string_view word : words) hash = hash64(word, hash);
  return hash;
}

std::string Remembered::encode() const {
  const bool keep = kept && reply.size() <= kMaxRememberedBytes;
  std::string bytes;
  Encoder out(bytes);
  out.u8(kVersion);
  out.varint(serial);
  if (serial == kTokenSerial) out.signed_varint(expire_at_ms);
  out.u64(command);
  out.u8(static_cast<uint8_t>(protocol));
  out.u8(keep);
  out.u8(aborted);
  out.varint(keep ? reply_ends.size() : 0);
  if (!keep) return bytes;
  for (const size_t end : reply_ends) out.varint(end);
  out.bytes(reply);
  return bytes;
}

std::optional<Remembered> Remembered::decode(std::string_view bytes) {
  Decoder in(bytes);
  if (in.u8() != kVersion) return std::nullopt;
  Remembered last;
  last.serial = in.varint();
  if (last.serial == kTokenSerial) last.expire_at_ms = in.signed_varint();
  last.command = in.u64();
  const uint8_t protocol = in.u8();
  last.protocol = static_cast<resp::Protocol>(protocol);
  last.kept = in.u8() != 0;
  last.aborted = in.u8() != 0;
  size_t before = 0;
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    const size_t end = in.varint();
    if (end < before) return std::nullopt;
    last.reply_ends.push_back(before = end);
  }
  if (last.kept) last.reply = in.bytes();
  if (!in.done() || (protocol != 2 && protocol != 3) || before > last.reply.size()) return std::nullopt;
  return last;
}

std::string older_serial_error(uint64_t serial, uint64_t latest) {
  return "ERR ID: serial " + std::to_string(serial) + " is older than " + std::to_string(latest) +
         ", the latest of this client; it is not executed";
}

std::optional<std::string> check_repetition(const Remembered& last, uint64_t serial, uint64_t command,
                                            resp::Protocol protocol) {
  if (serial > last.serial) return std::nullopt;
  if (serial < last.serial) return older_serial_error(serial, last.serial);
  if (command != last.command && serial == kTokenSerial) return "ERR ONCE: this token was used for another command";
  if (command != last.command) return "ERR ID: the command of this serial was another one";
  if (!last.kept) return "ERR ID: this was executed, its reply was too long to be remembered";
  if (protocol != last.protocol) {
    return "ERR ID: this was executed, its reply was given in RESP" + std::to_string(static_cast<int>(last.protocol));
  }
  return "";
}

}  // namespace capstan
