// Places on the earth as geohashes of 52 bits, and the hashes near a place. Pure.
//
// The map is Web Mercator's square (EPSG:3857), halved 26 times from west to east and 26 times from south to north; a
// geohash interleaves the halves that a place is in. So the places of a cell, at any level, are one range of hashes,
// and a double holds every hash exactly: a sorted set with hashes for scores is an index of places.
#pragma once

#include <absl/container/inlined_vector.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace capstan {

// In degrees.
struct GeoPoint {
  double longitude = 0;
  double latitude = 0;
};

// Whether the point is on the map: ±180° by ±85.05112878°.
bool is_on_map(const GeoPoint& point);

// Precondition: is_on_map(). On the eastern and northern border it is one cell beyond 52 bits.
uint64_t geohash(const GeoPoint& point);
// The middle of the cell, or the border if the hash is beyond it.
GeoPoint geohash_point(uint64_t hash);
// The standard geohash, in which latitudes go to ±90°: 11 characters, of which the last one is always "0".
std::string geohash_text(const GeoPoint& point);

// Along a great circle of a round earth.
double distance_m(const GeoPoint& from, const GeoPoint& to);

// A circle, as high as it is wide, a box, or a polygon.
struct GeoArea {
  GeoPoint center;
  double width_m = 0;
  double height_m = 0;
  bool is_circle = false;
  std::vector<GeoPoint> vertices = {};  // of a polygon, which has no width and height
};

// The edges are straight in longitude and latitude, and never cross the 180th meridian. The center is the mean of the
// vertices on the sphere. Precondition: there are vertices, and they are on the map.
GeoArea polygon_area(std::vector<GeoPoint> vertices);

// How far the point is from the center; nullopt: it is not in the area.
std::optional<double> distance_within_m(const GeoArea& area, const GeoPoint& point);

// Hashes from `first` up to `end`, without it.
struct GeohashRange {
  uint64_t first = 0;
  uint64_t end = 0;
  bool operator==(const GeohashRange&) const = default;
};
// What hashes places in the area can have: the center's cell, then those around it that the area reaches into. No two
// ranges overlap. Boxes of a thousand kilometers and more near a pole can lose a corner.
absl::InlinedVector<GeohashRange, 9> cover(const GeoArea& area);

}  // namespace capstan
