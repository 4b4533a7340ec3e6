// What the geographical commands have in common. A place is a member of a sorted set whose score is its geohash.
#pragma once

#include <optional>
#include <string_view>

#include "server/commands/data/geo/geohash.h"
#include "server/table/command.h"

namespace capstan {

// The place that args[index] and the one behind it name; nullopt: refused, the error is replied.
std::optional<GeoPoint> point_argument(Call& call, size_t index);

// How many metres "m", "km", "ft" or "mi", args[index], is; nullopt: refused, the error is replied.
std::optional<double> unit_argument(Call& call, size_t index);

// A score of any sorted set as a geohash.
uint64_t geohash_of(double score);

// Preconditions as CollectionOperations::element()'s.
std::optional<GeoPoint> place_of(Call& call, const KeyRef& key, std::string_view member);

// As a bulk string with four decimals.
void reply_distance(Call& call, double distance);
void reply_point(Call& call, const GeoPoint& point);

constexpr CommandSpec geo_row(std::string_view name, int arity, uint32_t flags, KeyPositions keys, CommandFunction run,
                              std::string_view key_use, std::string_view since, std::string_view complexity,
                              std::string_view summary, std::string_view syntax,
                              std::span<const KeyOption> key_options = {}) {
  return {.name = name,
          .arity = arity,
          .flags = flags,
          .keys = keys,
          .scope = Scope::kShard,
          .run = run,
          .categories = "geo",
          .key_use = key_use,
          .group = "geo",
          .since = since,
          .complexity = complexity,
          .summary = summary,
          .syntax = syntax,
          .key_options = key_options};
}

}  // namespace capstan
