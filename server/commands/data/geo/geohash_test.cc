#include "server/commands/data/geo/geohash.h"

#include <algorithm>
#include <boost/test/unit_test.hpp>
#include <cmath>
#include <vector>

#include "base/random.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(geohash_test)

namespace {

constexpr GeoPoint kPalermo{13.361389, 38.115556};
constexpr GeoPoint kCatania{15.087269, 37.502669};

double between(Random& random, double low, double high) { return low + (high - low) * random.unit(); }

GeoPoint random_point(Random& random, double max_latitude) {
  return {between(random, -180, 180), between(random, -max_latitude, max_latitude)};
}

bool covers(const GeoArea& area, uint64_t hash) {
  const auto ranges = cover(area);
  return std::ranges::count_if(ranges, [&](const auto& range) { return range.first <= hash && hash < range.end; }) == 1;
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_hash_interleaves_longitude_and_latitude) {
  BOOST_TEST(geohash({-180, -85.05112878}) == 0);
  BOOST_TEST(geohash({0, -85.05112878}) == uint64_t{1} << 51);
  BOOST_TEST(geohash({-180, 0}) == uint64_t{1} << 50);
  BOOST_TEST(geohash({179.9999999, 85.0511287}) == (uint64_t{1} << 52) - 1);
  BOOST_TEST(geohash(kPalermo) == 3479099956230698);
}

BOOST_AUTO_TEST_CASE(a_hash_gives_its_place_back_within_half_a_cell) {
  Random random(1);
  for (int i = 0; i < 1000; ++i) {
    const GeoPoint point = random_point(random, 85.05);
    const GeoPoint back = geohash_point(geohash(point));
    BOOST_TEST(std::abs(back.longitude - point.longitude) <= 180 / 0x1p26);
    BOOST_TEST(std::abs(back.latitude - point.latitude) <= 85.05112878 / 0x1p26);
    BOOST_TEST(geohash(back) == geohash(point));
  }
}

BOOST_AUTO_TEST_CASE(the_map_ends_where_mercator_does) {
  BOOST_TEST(is_on_map({180, 85.05112878}));
  BOOST_TEST(is_on_map({-180, -85.05112878}));
  BOOST_TEST(!is_on_map({180.0001, 0}));
  BOOST_TEST(!is_on_map({0, -85.0512}));
  BOOST_TEST(geohash_point(geohash({180, 85.05112878})).longitude == 180);
  BOOST_TEST(geohash_point(~uint64_t{0}).latitude == 85.05112878);
}

BOOST_AUTO_TEST_CASE(standard_geohashes) {
  BOOST_TEST(geohash_text(geohash_point(geohash(kPalermo))) == "sqc8b49rny0");
  BOOST_TEST(geohash_text(geohash_point(geohash(kCatania))) == "sqdtr74hyu0");
  BOOST_TEST(geohash_text({-5.6, 42.6}).starts_with("ezs42"));
}

BOOST_AUTO_TEST_CASE(distances) {
  const double quarter_m = distance_m({0, 0}, {90, 0});
  BOOST_TEST(distance_m(kPalermo, kPalermo) == 0);
  BOOST_TEST(std::abs(distance_m({0, -45}, {0, 45}) - quarter_m) < 1e-6);
  BOOST_TEST(std::abs(distance_m({-135, 0}, {135, 0}) - quarter_m) < 1e-6);
  BOOST_TEST(std::abs(distance_m(kPalermo, kCatania) - 166274) < 1);
}

BOOST_AUTO_TEST_CASE(areas_are_measured_from_their_center) {
  const double degree_m = distance_m({0, 0}, {0, 1});
  const GeoArea circle{{10, 20}, 2 * degree_m, 2 * degree_m, true};
  const GeoArea box{{10, 20}, 2 * degree_m, 2 * degree_m, false};
  const GeoPoint corner{10.9, 20.9};
  BOOST_TEST(!distance_within_m(circle, corner).has_value());
  BOOST_TEST(distance_within_m(box, corner).value() == distance_m(box.center, corner));
  BOOST_TEST(!distance_within_m(box, {10, 21.1}).has_value());
  BOOST_TEST(!distance_within_m(box, {11.1, 20}).has_value());
}

BOOST_AUTO_TEST_CASE(what_is_in_an_area_is_covered_once) {
  Random random(2);
  std::vector<uint64_t> hashes(1000);
  for (uint64_t& hash : hashes) hash = geohash(random_point(random, 85.05));
  int found = 0;
  for (int i = 0; i < 1000; ++i) {
    GeoArea area{.center = random_point(random, i % 2 == 0 ? 85.05 : 70), .is_circle = i % 2 == 0};
    area.width_m = std::pow(10, between(random, 3, 7.5));
    area.height_m = area.is_circle ? area.width_m : std::pow(10, between(random, 3, 7.5));
    for (const uint64_t hash : hashes) {
      if (!distance_within_m(area, geohash_point(hash))) continue;
      ++found;
      if (!covers(area, hash))
        BOOST_ERROR("not covered: " << hash << " from " << area.center.longitude << ", " << area.center.latitude << ", "
                                    << area.width_m << " by " << area.height_m);
    }
  }
  BOOST_TEST(found > 10000);
}

BOOST_AUTO_TEST_CASE(what_is_in_a_polygon_is_covered) {
  Random random(3);
  int found = 0;
  for (int i = 0; i < 2000; ++i) {
    const GeoPoint near = random_point(random, 85.05);
    const double spread = std::pow(10, between(random, -2, 2.7));
    const auto draw = [&] {
      return GeoPoint{std::clamp(near.longitude + between(random, -spread, spread), -180.0, 180.0),
                      std::clamp(near.latitude + between(random, -spread, spread), -85.05, 85.05)};
    };
    const GeoArea area = polygon_area({draw(), draw(), draw(), draw()});
    for (int j = 0; j < 50; ++j) {
      const uint64_t hash = geohash(draw());
      if (!distance_within_m(area, geohash_point(hash))) continue;
      ++found;
      if (!covers(area, hash)) BOOST_ERROR("not covered: " << hash << " in polygon " << i);
    }
  }
  BOOST_TEST(found > 3000);
}

BOOST_AUTO_TEST_CASE(a_small_area_takes_few_hashes) {
  const auto ranges = cover({kPalermo, 200, 200, true});
  BOOST_TEST(ranges.size() <= 9);
  for (const GeohashRange& range : ranges) BOOST_TEST(range.end - range.first <= uint64_t{1} << 22);
  BOOST_TEST(ranges.front().first <= geohash(kPalermo));
  BOOST_TEST(ranges.front().end > geohash(kPalermo));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
