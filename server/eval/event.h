// Keyspace notifications: what a command did to a key, in Redis' words (notify-keyspace-events).
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "base/ids.h"
#include "quorum/model/record.h"

namespace capstan {

// Names a message that two leaders may publish (docs/internals/model.md, "Lost calls").
struct MessageId {
  uint64_t stream = 0;    // 0: it is published only once
  uint64_t position = 0;  // rises within the stream. An event takes two, one for each of its channels.
};

// As bits, so that a setting can name several.
enum class EventClass : uint32_t {
  kGeneric = 1,     // g: del, expire, rename_from, …
  kString = 2,      // $
  kList = 4,        // l
  kSet = 8,         // s
  kHash = 16,       // h
  kSortedSet = 32,  // z
  kExpired = 64,    // x
  kNewKey = 128,    // n
  kKeyMiss = 256,   // m
  kStream = 512,    // t
  kEvicted = 1024,  // e
  kModule = 2048,   // d: JSON documents and Bloom filters
  // No notifications, but the PUBLISH and SPUBLISH of a script, whose channel is Event::key.
  kMessage = 4096,
  kShardMessage = 8192,
};

// notify-keyspace-events as bits: classes, and which channels their events go to.
inline constexpr uint32_t kKeyspaceChannels = 1u << 30;  // K: __keyspace@<db>__:<key>
inline constexpr uint32_t kKeyeventChannels = 1u << 31;  // E: __keyevent@<db>__:<event>

// nullopt: a letter that Redis does not know.
std::optional<uint32_t> parse_event_flags(std::string_view letters);
// In the order in which CONFIG GET has them, A for all that it stands for.
std::string event_letters(uint32_t flags);
// Classes of which events are to be published.
constexpr uint32_t wanted_events(uint32_t flags) {
  constexpr uint32_t kChannels = kKeyspaceChannels | kKeyeventChannels;
  return (flags & kChannels) != 0 ? flags & ~kChannels : 0;
}

constexpr EventClass event_class(ElementKind kind) {
  switch (kind) {
    case ElementKind::kString:
      return EventClass::kString;
    case ElementKind::kPosition:
      return EventClass::kList;
    case ElementKind::kMember:
      return EventClass::kSet;
    case ElementKind::kField:
      return EventClass::kHash;
    case ElementKind::kScore:
      return EventClass::kSortedSet;
    case ElementKind::kEntry:
      return EventClass::kStream;
    default:
      return EventClass::kModule;
  }
}

struct Event {
  EventClass event_class = EventClass::kGeneric;
  Database database = 0;  // as clients number it
  std::string_view name;  // "lpush"; a literal
  std::string key;
  std::string message;
  MessageId id = {};
};

// Whether any of the events comes from PUBLISH or SPUBLISH.
inline bool has_messages(std::span<const Event> events) {
  return std::ranges::any_of(events, [](const Event& event) { return event.event_class >= EventClass::kMessage; });
}

}  // namespace capstan
