#include "server/eval/event.h"

namespace capstan {
namespace {

struct Letter {
  char letter;
  uint32_t flag;
};
constexpr uint32_t bit(EventClass event_class) { return static_cast<uint32_t>(event_class); }

constexpr Letter kOfA[] = {
    {'g', bit(EventClass::kGeneric)}, {'$', bit(EventClass::kString)},  {'l', bit(EventClass::kList)},
    {'s', bit(EventClass::kSet)},     {'h', bit(EventClass::kHash)},    {'z', bit(EventClass::kSortedSet)},
    {'x', bit(EventClass::kExpired)}, {'e', bit(EventClass::kEvicted)}, {'t', bit(EventClass::kStream)},
    {'d', bit(EventClass::kModule)},
};
constexpr Letter kOthers[] = {
    {'n', bit(EventClass::kNewKey)},
    {'K', kKeyspaceChannels},
    {'E', kKeyeventChannels},
    {'m', bit(EventClass::kKeyMiss)},
};

constexpr uint32_t all_of_a() {
  uint32_t flags = 0;
  for (const Letter& each : kOfA) flags |= each.flag;
  return flags;
}

// 0: there is no such letter.
uint32_t flags_of(char letter) {
  if (letter == 'A') return all_of_a();
  for (const Letter& each : kOfA) {
    if (each.letter == letter) return each.flag;
  }
  for (const Letter& each : kOthers) {
    if (each.letter == letter) return each.flag;
  }
  return 0;
}

}  // namespace

std::optional<uint32_t> parse_event_flags(std::string_view letters) {
  uint32_t flags = 0;
  for (const char letter : letters) {
    const uint32_t more = flags_of(letter);
    if (more == 0) return std::nullopt;
    flags |= more;
  }
  return flags;
}

std::string event_letters(uint32_t flags) {
  std::string letters;
  const bool all = (flags & all_of_a()) == all_of_a();
  if (all) letters += 'A';
  for (const Letter& each : kOfA) {
    if (!all && (flags & each.flag) != 0) letters += each.letter;
  }
  for (const Letter& each : kOthers) {
    if ((flags & each.flag) != 0) letters += each.letter;
  }
  return letters;
}

}  // namespace capstan
