#include "server/commands/data/geo/geohash.h"

#include <algorithm>
#include <cmath>
#include <numbers>
#include <span>
#include <string_view>

namespace capstan {
namespace {

constexpr unsigned kLevels = 26;
constexpr double kMaxLongitude = 180;
constexpr double kMaxLatitude = 85.05112878;
constexpr double kEarthRadiusM = 6372797.560856;

constexpr double radians(double degrees) { return degrees * (std::numbers::pi / 180); }
constexpr double degrees(double radians) { return radians / (std::numbers::pi / 180); }

// --- interleaved bits

// Runs of so many bits, every other one set.
constexpr uint64_t alternating(unsigned run) { return ~uint64_t{0} / ((uint64_t{1} << run) + 1); }

// The lower 32 bits, each with a zero before it ("Interleave bits by binary magic numbers", Anderson, Bit Twiddling
// Hacks).
constexpr uint64_t spread(uint64_t bits) {
  for (unsigned run = 16; run > 0; run /= 2) bits = (bits | bits << run) & alternating(run);
  return bits;
}

// Every other bit, from the lowest on.
constexpr uint64_t gather(uint64_t bits) {
  bits &= alternating(1);
  for (unsigned run = 1; run < 32; run *= 2) bits = (bits | bits >> run) & alternating(2 * run);
  return bits;
}

// --- cells

// One of 2^level by 2^level, counted from the map's south-western corner.
struct Cell {
  unsigned level = kLevels;
  uint64_t column = 0;
  uint64_t row = 0;

  uint64_t hash() const { return spread(column) << 1 | spread(row); }
};

// What a coordinate between -max and max is of 2^level equal parts.
uint64_t part_of(double coordinate, double max, unsigned level) {
  return static_cast<uint64_t>((coordinate + max) / (2 * max) * static_cast<double>(uint64_t{1} << level));
}

// Where that part begins.
double part_start(uint64_t part, double max, unsigned level) {
  return -max + static_cast<double>(part) / static_cast<double>(uint64_t{1} << level) * (2 * max);
}

double part_middle(uint64_t part, double max) {
  const double middle = (part_start(part, max, kLevels) + part_start(part + 1, max, kLevels)) / 2;
  return std::clamp(middle, -max, max);
}

Cell cell_of(const GeoPoint& point, unsigned level, double max_latitude = kMaxLatitude) {
  return {level, part_of(point.longitude, kMaxLongitude, level), part_of(point.latitude, max_latitude, level)};
}

// The map has no end: the first part follows the last one.
uint64_t move(uint64_t part, int by, unsigned level) {
  return by == 0 ? part : (part + static_cast<uint64_t>(by)) & ((uint64_t{1} << level) - 1);
}

Cell move(const Cell& cell, int east, int north) {
  return {cell.level, move(cell.column, east, cell.level), move(cell.row, north, cell.level)};
}

double west_of(const Cell& cell) { return part_start(cell.column, kMaxLongitude, cell.level); }
double east_of(const Cell& cell) { return part_start(cell.column + 1, kMaxLongitude, cell.level); }
double south_of(const Cell& cell) { return part_start(cell.row, kMaxLatitude, cell.level); }
double north_of(const Cell& cell) { return part_start(cell.row + 1, kMaxLatitude, cell.level); }

// --- covering an area

// The finest level whose cells are wider than the area at the equator, and coarser ones where parallels are short.
unsigned level_for(double radius_m, double latitude) {
  constexpr double kHalfEquatorM = 20037726.37;
  const double level = std::ceil(std::log2(kHalfEquatorM / radius_m)) - 1;
  const double away = std::abs(latitude);
  return static_cast<unsigned>(std::clamp<double>(level - (away > 66) - (away > 80), 1, kLevels));
}

// In degrees, also beyond the map.
struct Bounds {
  double west;
  double east;
  double south;
  double north;
};

Bounds bounds_of(std::span<const GeoPoint> vertices) {
  const auto [west, east] = std::ranges::minmax(vertices, {}, &GeoPoint::longitude);
  const auto [south, north] = std::ranges::minmax(vertices, {}, &GeoPoint::latitude);
  return {west.longitude, east.longitude, south.latitude, north.latitude};
}

// An area spans most degrees where it is nearest to a pole, and all of them if it has the pole in it.
Bounds bounds_of(const GeoArea& area) {
  if (!area.vertices.empty()) return bounds_of(area.vertices);
  const auto& [longitude, latitude] = area.center;
  const double high = degrees(area.height_m / 2 / kEarthRadiusM);
  const double parallel = std::cos(radians(std::min(std::abs(latitude) + high, 90.0)));
  const double wide = degrees(area.width_m / 2 / kEarthRadiusM / parallel);
  return {longitude - wide, longitude + wide, latitude - high, latitude + high};
}

// Whether the cell and those around it hold the area. At an edge of the map the answer is no: in degrees, the cell
// behind it lies on the other side.
bool holds(const Cell& cell, const Bounds& bounds) {
  return west_of(move(cell, -1, 0)) <= bounds.west && east_of(move(cell, 1, 0)) >= bounds.east &&
         south_of(move(cell, 0, -1)) <= bounds.south && north_of(move(cell, 0, 1)) >= bounds.north;
}

// Whether the area goes beyond the cell in that direction.
bool leaves(const Cell& cell, const Bounds& bounds, int east, int north) {
  return (east <= 0 || bounds.east >= east_of(cell)) && (east >= 0 || bounds.west <= west_of(cell)) &&
         (north <= 0 || bounds.north >= north_of(cell)) && (north >= 0 || bounds.south <= south_of(cell));
}

double radius_of(const GeoArea& area, const Bounds& bounds) {
  if (area.vertices.empty()) return area.is_circle ? area.width_m / 2 : std::hypot(area.width_m / 2, area.height_m / 2);
  double radius_m = 0;
  for (const double longitude : {bounds.west, bounds.east}) {
    for (const double latitude : {bounds.south, bounds.north})
      radius_m = std::max(radius_m, distance_m(area.center, {longitude, latitude}));
  }
  return radius_m;
}

Cell nearest_cell(const GeoPoint& point, unsigned level) {
  const Cell cell = cell_of({point.longitude, std::clamp(point.latitude, -kMaxLatitude, kMaxLatitude)}, level);
  const uint64_t last = (uint64_t{1} << level) - 1;
  return {level, std::min(cell.column, last), std::min(cell.row, last)};
}

// A polygon's center may be far from its edges in degrees, or even outside the map. So this takes coarser levels until
// the corners of the bounds are in the center's cell or next to it.
Cell middle_of_polygon(const GeoPoint& center, const Bounds& bounds, unsigned level) {
  for (;; --level) {
    const Cell middle = nearest_cell(center, level);
    const Cell low = nearest_cell({bounds.west, bounds.south}, level);
    const Cell high = nearest_cell({bounds.east, bounds.north}, level);
    if (low.column + 1 >= middle.column && high.column <= middle.column + 1 && low.row + 1 >= middle.row &&
        high.row <= middle.row + 1)
      return middle;
  }
}

// By the even-odd rule: a ray from the point to the east crosses an odd number of edges.
bool encloses(std::span<const GeoPoint> vertices, const GeoPoint& point) {
  size_t crossings = 0;
  GeoPoint previous = vertices.back();
  for (const GeoPoint& vertex : vertices) {
    if ((vertex.latitude > point.latitude) != (previous.latitude > point.latitude)) {
      const double shift = (previous.longitude - vertex.longitude) * (point.latitude - vertex.latitude) /
                           (previous.latitude - vertex.latitude);
      crossings += point.longitude < vertex.longitude + shift ? 1 : 0;
    }
    previous = vertex;
  }
  return crossings % 2 == 1;
}

}  // namespace

bool is_on_map(const GeoPoint& point) {
  return std::abs(point.longitude) <= kMaxLongitude && std::abs(point.latitude) <= kMaxLatitude;
}

uint64_t geohash(const GeoPoint& point) { return cell_of(point, kLevels).hash(); }

GeoPoint geohash_point(uint64_t hash) {
  return {part_middle(gather(hash >> 1), kMaxLongitude), part_middle(gather(hash), kMaxLatitude)};
}

std::string geohash_text(const GeoPoint& point) {
  constexpr std::string_view kAlphabet = "0123456789bcdefghjkmnpqrstuvwxyz";
  const uint64_t hash = cell_of(point, kLevels, 90).hash();
  std::string text;
  for (int shift = 2 * kLevels - 5; shift > 0; shift -= 5) text += kAlphabet[hash >> shift & 31];
  return text + '0';
}

// The haversine formula.
double distance_m(const GeoPoint& from, const GeoPoint& to) {
  const double from_latitude = radians(from.latitude), to_latitude = radians(to.latitude);
  const double east = std::sin((radians(to.longitude) - radians(from.longitude)) / 2);
  if (east == 0) return kEarthRadiusM * std::abs(to_latitude - from_latitude);
  const double north = std::sin((to_latitude - from_latitude) / 2);
  return 2 * kEarthRadiusM *
         std::asin(std::sqrt(north * north + std::cos(from_latitude) * std::cos(to_latitude) * east * east));
}

GeoArea polygon_area(std::vector<GeoPoint> vertices) {
  double x = 0, y = 0, z = 0;
  for (const GeoPoint& vertex : vertices) {
    const double longitude = radians(vertex.longitude), latitude = radians(vertex.latitude);
    x += std::cos(latitude) * std::cos(longitude);
    y += std::cos(latitude) * std::sin(longitude);
    z += std::sin(latitude);
  }
  const GeoPoint center{degrees(std::atan2(y, x)), degrees(std::atan2(z, std::sqrt(x * x + y * y)))};
  return {.center = center, .vertices = std::move(vertices)};
}

std::optional<double> distance_within_m(const GeoArea& area, const GeoPoint& point) {
  const GeoPoint& center = area.center;
  if (!area.vertices.empty()) {
    if (!encloses(area.vertices, point)) return std::nullopt;
  } else if (!area.is_circle) {
    if (distance_m({point.longitude, center.latitude}, point) > area.height_m / 2) return std::nullopt;
    if (distance_m({center.longitude, point.latitude}, point) > area.width_m / 2) return std::nullopt;
  }
  const double distance = distance_m(center, point);
  if (area.is_circle && distance > area.width_m / 2) return std::nullopt;
  return distance;
}

// The same cells as Redis', in its order: results that nobody sorted show them.
absl::InlinedVector<GeohashRange, 9> cover(const GeoArea& area) {
  const Bounds bounds = bounds_of(area);
  const GeoPoint center{area.center.longitude, std::max(area.center.latitude, -kMaxLatitude)};
  Cell middle = cell_of(center, level_for(radius_of(area, bounds), area.center.latitude));
  if (middle.level > 1 && !holds(middle, bounds)) middle = cell_of(center, middle.level - 1);
  if (!area.vertices.empty()) middle = middle_of_polygon(area.center, bounds, middle.level);

  constexpr struct {
    int east;
    int north;
  } kSteps[] = {{0, 0}, {0, 1}, {0, -1}, {1, 0}, {-1, 0}, {1, 1}, {-1, 1}, {1, -1}, {-1, -1}};
  const unsigned bits_below = 2 * (kLevels - middle.level);
  absl::InlinedVector<GeohashRange, 9> ranges;
  for (const auto& [east, north] : kSteps) {
    if (middle.level > 1 && !leaves(middle, bounds, east, north)) continue;
    const uint64_t hash = move(middle, east, north).hash();
    const GeohashRange range{hash << bits_below, (hash + 1) << bits_below};
    // At the first level, east is west.
    if (!std::ranges::contains(ranges, range)) ranges.push_back(range);
  }
  return ranges;
}

}  // namespace capstan
