// What commands on hashes, lists, sets and sorted sets have in common.
#pragma once

#include <absl/container/flat_hash_set.h>
#include <absl/container/inlined_vector.h>

#include <string_view>

#include "server/table/call.h"
#include "server/table/command.h"

namespace capstan {

// Runs `function` on the collection args[1], which has `size` elements; 0: there is no such key. Another type:
// WRONGTYPE.
using CollectionFunction = Outcome (*)(Call& call, const KeyRef& key, uint64_t size);

template <ElementKind kind, CollectionFunction function>
Outcome on_collection(Call& call) {
  const KeyRef key = call.key(1);
  const CollectionRead read = call.eval().collections().find(key, kind);
  return read.lookup == Lookup::kWrongType ? reply_wrong_type(call) : function(call, key, read.size);
}

// Removes elements, says so under the event's name ("srem"), and that the key is gone if it went with them.
inline void take_elements(Call& call, const KeyRef& key, ElementKind kind, std::span<const std::string_view> ids,
                          std::string_view event) {
  const bool gone = call.eval().collections().remove(key, kind, ids);
  call.eval().notifier().notify(event_class(kind), event, key);
  if (gone) call.eval().notifier().notify(EventClass::kGeneric, "del", key);
}

// How many elements there are (SCARD, HLEN, …).
inline Outcome reply_size(Call& call, const KeyRef& /*key*/, uint64_t size) {
  call.reply().integer(static_cast<int64_t>(size));
  return Outcome::kDone;
}

// Whether args[2] is one of the elements (SISMEMBER, HEXISTS).
inline Outcome reply_whether_there(Call& call, const KeyRef& key, uint64_t /*size*/) {
  call.reply().integer(call.eval().collections().peek(key, call.args[2]).exists);
  return Outcome::kDone;
}

// Removes the elements that args[2] and those behind it name, and replies how many were there (SREM, HDEL, …).
inline Outcome take_named_elements(Call& call, const KeyRef& key, ElementKind kind, std::string_view event) {
  call.eval().collections().expect(key, call.args.subspan(2));
  absl::InlinedVector<std::string_view, 8> gone;
  absl::flat_hash_set<std::string_view> seen;
  for (const std::string_view id : call.args.subspan(2)) {
    if (!call.eval().collections().peek(key, id).exists) continue;
    if (call.args.size() == 3 || seen.insert(id).second) gone.push_back(id);
  }
  if (!gone.empty()) take_elements(call, key, kind, gone, event);
  call.reply().integer(static_cast<int64_t>(gone.size()));
  return Outcome::kDone;
}

// Of a command that stores its result: the key becomes a collection of these elements, or goes if there are none.
inline void store_elements(Call& call, const KeyRef& key, ElementKind kind, std::span<const Element> elements,
                           std::string_view event) {
  if (!elements.empty()) {
    call.eval().collections().assign(key, kind, elements);
    call.eval().notifier().notify(event_class(kind), event, key);
  } else if (call.eval().keys().remove(key)) {
    call.eval().notifier().notify(EventClass::kGeneric, "del", key);
  }
}

}  // namespace capstan
