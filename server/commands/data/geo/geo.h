// What the geographical commands have in common. A place is a member of a sorted set whose score is its geohash.
#pragma once

#include <optional>
#include <string_view>

#include "server/commands/data/geo/geohash.h"
#include "server/eval/key_ref.h"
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

}  // namespace capstan
