// Places: how they are added and what is known of each. Searches are in geo_search.cc.
#include "server/commands/data/geo/geo.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <string>

#include "server/commands/data/common/arguments.h"
#include "server/commands/data/sorted_sets/sorted_set.h"

namespace capstan {
namespace {

Outcome geoadd(Call& call) {
  AddOptions options;
  size_t at = 2;
  for (; at < call.args.size(); ++at) {
    if (same_word(call.args[at], "nx")) {
      options.absent_only = true;
    } else if (same_word(call.args[at], "xx")) {
      options.present_only = true;
    } else if (same_word(call.args[at], "ch")) {
      options.count_changed = true;
    } else {
      break;
    }
  }
  const bool whole = (call.args.size() - at) % 3 == 0;
  if (!whole || (options.absent_only && options.present_only)) return reply_syntax_error(call);
  absl::InlinedVector<ScoredMember, 8> places;
  for (; at < call.args.size(); at += 3) {
    const std::optional<GeoPoint> point = point_argument(call, at);
    if (!point) return Outcome::kDone;
    places.push_back({call.args[at + 2], static_cast<double>(geohash(*point))});
  }
  return add_members(call, call.key(1), places, options);
}

Outcome geodist(Call& call) {
  if (call.args.size() > 5) return reply_syntax_error(call);
  double unit_m = 1;
  if (call.args.size() == 5) {
    const std::optional<double> read = unit_argument(call, 4);
    if (!read) return Outcome::kDone;
    unit_m = *read;
  }
  const KeyRef key = call.key(1);
  const Lookup lookup = call.eval().collections().find(key, kScore).lookup;
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const std::optional<GeoPoint> from = place_of(call, key, call.args[2]);
  const std::optional<GeoPoint> to = place_of(call, key, call.args[3]);
  from&& to ? reply_distance(call, distance_m(*from, *to) / unit_m) : call.reply().null();
  return Outcome::kDone;
}

Outcome geohash_texts(Call& call, const KeyRef& key, uint64_t /*size*/) {
  call.reply().array(call.args.size() - 2);
  for (const std::string_view member : call.args.subspan(2)) {
    const std::optional<GeoPoint> place = place_of(call, key, member);
    place ? call.reply().bulk(geohash_text(*place)) : call.reply().null();
  }
  return Outcome::kDone;
}

Outcome geopos(Call& call, const KeyRef& key, uint64_t /*size*/) {
  call.reply().array(call.args.size() - 2);
  for (const std::string_view member : call.args.subspan(2)) {
    const std::optional<GeoPoint> place = place_of(call, key, member);
    place ? reply_point(call, *place) : call.reply().null_array();
  }
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {
    .keys = {1, 1, 1}, .scope = Scope::kShard, .categories = "geo", .group = "geo", .complexity = "O(1) per member"};

constexpr CommandSpec kCommands[] = {
    {.name = "geoadd",
     .arity = -5,
     .flags = kWrite | kDenyOom,
     .traits = kBlindWrite,
     .run = geoadd,
     .key_use = "RW UPDATE",
     .since = "3.2.0",
     .complexity = "O(log(N)) per place",
     .summary = "Adds places, or moves them, and replies how many are new",
     .syntax = "<key:key> [NX|XX] [CH] (<longitude:double> <latitude:double> <member:string>)…",
     .is_conditional = has_add_condition},
    {.name = "geodist",
     .arity = -4,
     .flags = kReadonly,
     .run = geodist,
     .key_use = "RO ACCESS",
     .since = "3.2.0",
     .complexity = "O(1)",
     .summary = "Distance between two places",
     .syntax = "<key:key> <member1:string> <member2:string> [M|KM|FT|MI]"},
    {.name = "geohash",
     .arity = -2,
     .flags = kReadonly,
     .run = on_collection<kScore, geohash_texts>,
     .key_use = "RO ACCESS",
     .since = "3.2.0",
     .summary = "Places as standard geohashes",
     .syntax = "<key:key> [<member:string>…]"},
    {.name = "geopos",
     .arity = -2,
     .flags = kReadonly,
     .run = on_collection<kScore, geopos>,
     .key_use = "RO ACCESS",
     .since = "3.2.0",
     .summary = "Longitudes and latitudes of places",
     .syntax = "<key:key> [<member:string>…]"},
};

}  // namespace

std::optional<GeoPoint> point_argument(Call& call, size_t index) {
  const std::optional<double> longitude = resp::parse_double(call.args[index]);
  const std::optional<double> latitude = resp::parse_double(call.args[index + 1]);
  if (!longitude || !latitude) {
    reply_error(call, "ERR value is not a valid float");
    return std::nullopt;
  }
  const GeoPoint point{*longitude, *latitude};
  if (is_on_map(point)) return point;
  reply_error(call,
              "ERR invalid longitude,latitude pair " + std::to_string(*longitude) + "," + std::to_string(*latitude));
  return std::nullopt;
}

std::optional<double> unit_argument(Call& call, size_t index) {
  const std::string_view word = call.args[index];
  if (same_word(word, "m")) return 1;
  if (same_word(word, "km")) return 1000;
  if (same_word(word, "ft")) return 0.3048;
  if (same_word(word, "mi")) return 1609.34;
  reply_error(call, "ERR unsupported unit provided. please use M, KM, FT, MI");
  return std::nullopt;
}

// A score that is no geohash gives the same place as in Redis on x86-64.
uint64_t geohash_of(double score) {
  constexpr double kEnd = 0x1p64;
  if (score < 0) return static_cast<uint64_t>(static_cast<int64_t>(std::max(score, -0x1p63)));
  return score < kEnd ? static_cast<uint64_t>(score) : 0;
}

std::optional<GeoPoint> place_of(Call& call, const KeyRef& key, std::string_view member) {
  const std::optional<double> score = score_of(call, key, member);
  if (!score) return std::nullopt;
  return geohash_point(geohash_of(*score));
}

void reply_distance(Call& call, double distance) {
  std::array<char, 32> text;
  const auto end = std::to_chars(text.data(), text.data() + text.size(), distance, std::chars_format::fixed, 4).ptr;
  call.reply().bulk({text.data(), end});
}

void reply_point(Call& call, const GeoPoint& point) {
  call.reply().array(2);
  call.reply().long_double(point.longitude);
  call.reply().long_double(point.latitude);
}

CommandFamily geo_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
