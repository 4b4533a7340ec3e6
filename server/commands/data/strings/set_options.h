// The options of SET, GETEX and MSETEX, in any order.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

#include "server/commands/data/common/expiry_time.h"

namespace capstan {

struct SetOptions {
  enum class Condition : uint8_t {
    kNone,
    kMissing,      // NX
    kExists,       // XX
    kVersion,      // IFVERSION
    kValue,        // IFEQ
    kOtherValue,   // IFNE
    kDigest,       // IFDEQ
    kOtherDigest,  // IFDNE
  };
  // What becomes of the TTL: unless told, SET drops it and GETEX leaves it.
  enum class Ttl : uint8_t { kUnspecified, kKeep, kPersist, kSet };

  Condition condition = Condition::kNone;
  std::string_view operand;
  bool get = false;
  Ttl ttl = Ttl::kUnspecified;
  TimeForm form;               // kSet
  std::string_view time_text;  // kSet: as given, not yet known to be a number
};

// Whether the condition is about the bytes of a string.
inline bool compares_value(SetOptions::Condition condition) { return condition >= SetOptions::Condition::kValue; }

// Both return nullopt for any other word.
std::optional<SetOptions::Condition> comparison_option(std::string_view word);  // IFEQ, IFNE, IFDEQ, IFDNE
std::optional<TimeForm> time_option(std::string_view word);                     // EX, PX, EXAT, PXAT

// nullopt: a syntax error. An option may stand twice (the last one counts), but not beside one that contradicts it.
std::optional<SetOptions> parse_set_options(std::span<const std::string_view> words);
std::optional<SetOptions> parse_getex_options(std::span<const std::string_view> words);
std::optional<SetOptions> parse_msetex_options(std::span<const std::string_view> words);

// Returns the expiry time that the options ask for, or replies an error and returns nullopt. Precondition: Ttl::kSet.
std::optional<int64_t> requested_expiry(Call& call, const SetOptions& options);

}  // namespace capstan
