// Recognises the client libraries that would misread the usual replies (docs/reference/clients.md). client_library.cc
// has the one table of them; other code asks for a quirk, and never for a library.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>

#include "server/config/settings.h"

namespace capstan {

// The table gives the reason for each.
enum class Quirk : uint8_t {
  kNeedsStandalone,
  kRemembersRole,
  kNeedsOnePrimary,
  kScansAtReplicas,
  kMayReadByZone,
  kAsksRandomSeeds,
  kSendsReadOnlyUnasked,
  kIgnoresNamingErrors,
  kAsksEveryNode,
};

class ClientLibrary {
 public:
  bool has(Quirk quirk) const { return ((quirks_ | quirks_of_name_) & bit_of(quirk)) != 0; }
  // Whether a library that gives this name to CLIENT SETINFO has the quirk.
  static bool has(std::string_view library_name, Quirk quirk);
  static constexpr uint32_t bit_of(Quirk quirk) { return uint32_t{1} << static_cast<unsigned>(quirk); }

  // The default timeout must end before the library resends a command, even if that is forwarded.
  void fit_timeout(BasicConsistency& consistency, const Settings& settings) const {
    constexpr int64_t kDefaultTimeoutMs = 5000;
    consistency.has_default_timeout = consistency.timeout_ms < 0;
    if (timeout_ms_ != 0 && consistency.timeout_ms < 0 && settings.strong_timeout_ms == kDefaultTimeoutMs)
      consistency.timeout_ms = timeout_ms_;
  }
  bool has_zone_affinity() const { return has(Quirk::kMayReadByZone) && sent_early_info_; }
  // The ready check of ioredis has this spelling. It repeats while the reply has `loading:1`.
  static bool is_ready_check(std::span<const std::string_view> words) {
    return words.size() == 1 && words[0] == "info";
  }

  void note_info_command(std::span<const std::string_view> words);
  // The arguments of CLIENT SETINFO.
  void note_info(std::string_view attribute, std::string_view value, bool on_port_of_cluster_clients);
  void note_readonly();
  // Call it for each command after READONLY. Returns true if the command shows that the library has sent it unasked.
  bool reveals_unasked_readonly(std::string_view command);
  // The connection's new name, which may be empty.
  void note_client_name(std::string_view name);

 private:
  uint32_t quirks_ = 0;
  uint32_t quirks_of_name_ = 0;  // they end when the connection is renamed
  uint16_t timeout_ms_ = 0;      // 0: the library does not resend after a timeout
  uint16_t resends_since_ = 0;   // the first major version that does
  bool has_library_name_ = false;
  bool sent_readonly_ = false;
  bool follows_unnamed_readonly_ = false;
  bool sent_early_info_ = false;
};

}  // namespace capstan
