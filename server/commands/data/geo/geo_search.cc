// Searches for places within a circle, a box or a polygon.
#include <algorithm>
#include <deque>
#include <limits>
#include <queue>
#include <string>
#include <vector>

#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/bulk_commands.h"
#include "server/commands/data/geo/geo.h"
#include "server/commands/data/sorted_sets/sorted_set.h"

namespace capstan {
namespace {

enum class Form : uint8_t { kSearch, kSearchStore, kRadius, kRadiusReadonly };
enum class Center : uint8_t { kNone, kPoint, kMember, kOfPolygon };
enum class Order : uint8_t { kNone, kAscending, kDescending };

struct Search {
  Center center = Center::kNone;
  bool has_area = false;
  GeoArea area;
  double unit_m = 1;
  int64_t count = 0;  // 0: all
  bool any = false;   // the first ones that are found, not the nearest
  Order order = Order::kNone;
  bool with_coordinates = false;
  bool with_distance = false;
  bool with_hash = false;
  size_t destination = 0;  // index of the key to store to; 0: there is none
  bool store_distance = false;

  // The work of examining one member, in elements of a slice. It grows with a polygon's edges.
  uint64_t member_cost() const { return 1 + area.vertices.size() / 128; }
  // How many members may be examined with this budget. The minimum outweighs parsing the polygon again for each slice.
  uint64_t members_for(uint64_t budget) const {
    return std::max(budget / member_cost(), std::min<uint64_t>(budget, 64));
  }
};

// --- arguments

// Goes through the arguments. What returns false has replied an error.
class SearchReader {
 public:
  SearchReader(Call& call, Form form, const KeyRef& source, bool exists)
      : call_(call), form_(form), source_(source), exists_(exists) {
    if (form == Form::kSearchStore) search_.destination = 1;
  }

  // What GEORADIUS and GEORADIUSBYMEMBER have before their options.
  bool read_fixed(Center center) {
    at_ = 2;
    if (center == Center::kPoint) return read_point() && read_circle();
    if (exists_) return read_member() && read_circle();
    at_ += 3;
    return true;
  }

  // GEOSEARCH has nothing else.
  bool read_options(size_t first) {
    at_ = std::max(at_, first);
    while (at_ < call_.args.size()) {
      if (!read_option(call_.args[at_++])) return false;
    }
    return check();
  }

  const Search& search() const { return search_; }

 private:
  bool is_search() const { return form_ == Form::kSearch || form_ == Form::kSearchStore; }

  bool refuse(std::string_view error) {
    reply_error(call_, error);
    return false;
  }

  bool read_option(std::string_view word) {
    const auto is = [&](std::string_view name, size_t operands) {
      return same_word(word, name) && call_.args.size() - at_ >= operands;
    };
    if (is_flag(word)) return true;
    if (is("count", 1)) return read_count();
    const bool has_polygon = search_.center == Center::kOfPolygon;
    if (is_search() && is("bypolygon", 2) && (has_polygon || (search_.center == Center::kNone && !search_.has_area)))
      return read_polygon();
    if (is_search() && !has_polygon) {
      if (is("fromlonlat", 2) && search_.center != Center::kMember) return read_point();
      if (is("frommember", 1) && search_.center != Center::kPoint) return read_member();
      if (is("byradius", 2) && (!search_.has_area || search_.area.is_circle)) return read_circle();
      if (is("bybox", 3) && (!search_.has_area || !search_.area.is_circle)) return read_box();
    }
    if (form_ == Form::kSearchStore && is("storedist", 0)) return search_.store_distance = true;
    if (form_ == Form::kRadius && is("store", 1)) return read_destination(false);
    if (form_ == Form::kRadius && is("storedist", 1)) return read_destination(true);
    return refuse("ERR syntax error");
  }

  bool is_flag(std::string_view word) {
    constexpr struct {
      std::string_view word;
      bool Search::*flag;
    } kFlags[] = {{"withcoord", &Search::with_coordinates},
                  {"withdist", &Search::with_distance},
                  {"withhash", &Search::with_hash},
                  {"any", &Search::any}};
    for (const auto& [name, flag] : kFlags) {
      if (same_word(word, name)) return search_.*flag = true;
    }
    const bool ascending = same_word(word, "asc");
    if (!ascending && !same_word(word, "desc")) return false;
    search_.order = ascending ? Order::kAscending : Order::kDescending;
    return true;
  }

  // Of several destinations the last one counts.
  bool read_destination(bool store_distance) {
    search_.destination = at_++;
    search_.store_distance = store_distance;
    return true;
  }

  bool read_count() {
    const std::optional<int64_t> count = integer_argument(call_, at_++);
    if (!count) return false;
    search_.count = *count;
    return *count > 0 || refuse("ERR COUNT must be > 0");
  }

  bool read_point() {
    const std::optional<GeoPoint> point = point_argument(call_, at_);
    at_ += 2;
    return set_center(Center::kPoint, point);
  }

  // A key that is missing has no members; the other arguments are still looked at.
  bool read_member() {
    const std::string_view member = call_.args[at_++];
    const std::optional<GeoPoint> place = exists_ ? place_of(call_, source_, member) : GeoPoint();
    return set_center(Center::kMember, place) || refuse("ERR could not decode requested zset member");
  }

  bool set_center(Center center, const std::optional<GeoPoint>& point) {
    if (!point) return false;
    search_.center = center;
    search_.area.center = *point;
    return true;
  }

  bool read_circle() {
    const std::optional<double> radius = resp::parse_double(call_.args[at_]);
    if (!radius) return refuse("ERR need numeric radius");
    if (*radius < 0) return refuse("ERR radius cannot be negative");
    at_ += 1;
    return set_area(2 * *radius, 2 * *radius, true);
  }

  bool read_box() {
    const std::optional<double> width = resp::parse_double(call_.args[at_]);
    if (!width) return refuse("ERR need numeric width");
    const std::optional<double> height = resp::parse_double(call_.args[at_ + 1]);
    if (!height) return refuse("ERR need numeric height");
    if (*width < 0 || *height < 0) return refuse("ERR height or width cannot be negative");
    at_ += 2;
    return set_area(*width, *height, false);
  }

  bool read_polygon() {
    const std::optional<int64_t> count = resp::parse_integer(call_.args[at_++]);
    if (!count || *count < INT32_MIN || *count > INT32_MAX) return refuse("ERR invalid number of vertices");
    if (*count < 3 || static_cast<size_t>(*count) > (call_.args.size() - at_) / 2)
      return refuse("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices");
    std::vector<GeoPoint> vertices(static_cast<size_t>(*count));
    for (GeoPoint& vertex : vertices) {
      const std::optional<GeoPoint> point = point_argument(call_, at_);
      if (!point) return false;
      vertex = *point;
      at_ += 2;
    }
    search_.center = Center::kOfPolygon;
    search_.has_area = true;
    search_.area = polygon_area(std::move(vertices));
    return true;
  }

  // In the unit that comes next.
  bool set_area(double width, double height, bool is_circle) {
    const std::optional<double> unit_m = unit_argument(call_, at_++);
    if (!unit_m) return false;
    search_.has_area = true;
    search_.unit_m = *unit_m;
    search_.area = {search_.area.center, width * *unit_m, height * *unit_m, is_circle};
    return true;
  }

  // Whether the options go together.
  bool check() {
    const std::string command = form_ == Form::kSearchStore ? "GEOSEARCHSTORE" : "GEOSEARCH";
    if (search_.destination != 0 && (search_.with_coordinates || search_.with_distance || search_.with_hash)) {
      return refuse("ERR " + (is_search() ? command : "STORE option in GEORADIUS") +
                    " is not compatible with WITHDIST, WITHHASH and WITHCOORD options");
    }
    if (is_search() && search_.center == Center::kNone) {
      return refuse("ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for " + command);
    }
    if (is_search() && !search_.has_area) {
      return refuse("ERR exactly one of BYRADIUS and BYBOX can be specified for " + command);
    }
    return !search_.any || search_.count > 0 || refuse("ERR the ANY argument requires COUNT argument");
  }

  Call& call_;
  const Form form_;
  const KeyRef source_;
  const bool exists_;
  size_t at_ = 0;
  Search search_;
};

// --- searching

struct Found {
  std::string_view member;
  double score = 0;
  double distance = 0;  // in the search's unit
};

using Places = std::vector<Found>;

// Goes through the cells that cover the area. It can stop and go on while the key does not change.
class PlaceScan {
 public:
  // Examines up to `budget` members, and appends those inside the area. Returns whether members remain.
  bool scan(Call& call, const KeyRef& key, const Search& search, uint64_t budget, Places& places) {
    const uint64_t enough = search.any ? static_cast<uint64_t>(search.count) : std::numeric_limits<uint64_t>::max();
    size_t index = 0;
    for (const GeohashRange& range : cover(search.area)) {
      if (index++ < ranges_done_) continue;
      if (budget == 0) return true;
      const uint64_t rank =
          call.eval().collections().rank(key, lmdb_store::place_by_score(static_cast<double>(range.first), ""));
      call.eval().collections().walk(key, rank + examined_, false, [&](const Element& element) {
        const double score = score_of(element);
        if (score >= static_cast<double>(range.end)) return false;
        const std::optional<double> distance_m = distance_within_m(search.area, geohash_point(geohash_of(score)));
        if (distance_m) places.push_back({call.eval().keep(element.id), score, *distance_m / search.unit_m});
        found_ += distance_m ? 1 : 0;
        ++examined_;
        return --budget > 0 && found_ < enough;
      });
      if (found_ == enough) return false;
      if (budget == 0) return true;
      ++ranges_done_;
      examined_ = 0;
    }
    return false;
  }

 private:
  size_t ranges_done_ = 0;
  uint64_t examined_ = 0;  // in the current range
  uint64_t found_ = 0;
};

// Places with a lower value come first, and equal ones in the order in which they were found.
double sort_value(const Search& search, const Found& place) {
  if (search.order == Order::kDescending) return -place.distance;
  return search.order == Order::kAscending || (search.count > 0 && !search.any) ? place.distance : 0;
}

// Puts them in order, and leaves as many as were asked for.
void choose(const Search& search, Places& places) {
  if (search.order != Order::kNone || search.count > 0)
    std::ranges::stable_sort(places, std::less(), [&search](const Found& place) { return sort_value(search, place); });
  if (search.count > 0 && static_cast<uint64_t>(search.count) < places.size()) {
    places.resize(static_cast<size_t>(search.count));
  }
}

void reply_place(Call& call, const Search& search, const Found& place) {
  const size_t more = size_t{search.with_distance} + size_t{search.with_hash} + size_t{search.with_coordinates};
  if (more > 0) call.reply().array(1 + more);
  call.reply().bulk(place.member);
  if (search.with_distance) reply_distance(call, place.distance);
  if (search.with_hash) call.reply().integer(static_cast<int64_t>(place.score));
  if (search.with_coordinates) reply_point(call, geohash_point(geohash_of(place.score)));
}

Outcome store_places(Call& call, const Search& search, const Places& places, std::string_view event) {
  std::vector<ScoredMember> members;
  members.reserve(places.size());
  for (const Found& place : places) {
    members.push_back({place.member, search.store_distance ? place.distance : place.score});
  }
  return store_members(call, call.key(search.destination), members, event);
}

// A search that examines many members. It collects the places in a heap, and then outputs them.
class SlicedSearch final : public SlicedResult {
 public:
  // Returns whether work remains.
  bool step(Call& call, const KeyRef& key, const Search& search, uint64_t budget) {
    if (scanning_) {
      Places places;
      scanning_ = scan_.scan(call, key, search, search.members_for(budget), places);
      for (const Found& place : places) {
        heap_.push({sort_value(search, place), heap_.size(), place.score, place.distance, std::string(place.member)});
        working_bytes += sizeof(Queued) + place.member.size();
      }
      return true;
    }
    const uint64_t wanted = search.count > 0 ? static_cast<uint64_t>(search.count) : UINT64_MAX;
    for (; budget > 0 && items < wanted && !heap_.empty(); --budget, ++items) {
      const Queued& next = heap_.top();
      if (writer) {
        writer->add({next.member, keep_score(call, search.store_distance ? next.distance : next.score)});
      } else {
        reply_place(call, search, {next.member, next.score, next.distance});
      }
      working_bytes -= sizeof(Queued) + next.member.size();
      heap_.pop();
    }
    return items < wanted && !heap_.empty();
  }

 private:
  struct Queued {
    double sort_value = 0;
    uint64_t number = 0;
    double score = 0;
    double distance = 0;
    std::string member;

    bool operator>(const Queued& other) const {
      return sort_value != other.sort_value ? sort_value > other.sort_value : number > other.number;
    }
  };

  PlaceScan scan_;
  bool scanning_ = true;
  std::priority_queue<Queued, std::deque<Queued>, std::greater<>> heap_;
};

// nullopt: it has to run in one step.
std::optional<Outcome> search_in_slices(Call& call, const KeyRef& source, uint64_t size, const Search& search,
                                        std::string_view event) {
  std::optional<BulkTarget> target;
  if (search.destination != 0) target.emplace(BulkTarget{call.key(search.destination), kScore});
  SlicedRun run(call, {{{source, size}}, size * search.member_cost()}, target);
  if (!run) return std::nullopt;
  auto* const result = run.advance<SlicedSearch>([&](SlicedSearch& sliced, Slice) {
    bool more = false;
    sliced.append(call, [&] { more = sliced.step(call, source, search, run.slice_elements()); });
    return more;
  });
  if (result == nullptr) return run.pause();
  if (target) return store_staged(call, *result->bulk_writer(), target->key, kScore, event);
  result->send_array(call);
  return Outcome::kDone;
}

template <Form form, Center center = Center::kNone>
Outcome search(Call& call) {
  constexpr size_t kSource = form == Form::kSearchStore ? 2 : 1;
  constexpr std::string_view kEvent = form == Form::kSearchStore ? "geosearchstore" : "georadiusstore";
  const KeyRef source = call.key(kSource);
  const auto [lookup, size] = call.eval().collections().find(source, kScore);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  if ((call.spec->flags & kWrite) != 0) call.eval().keys().notify_if_missing(source);  // else the shard says it
  SearchReader reader(call, form, source, lookup == Lookup::kFound);
  if (center != Center::kNone && !reader.read_fixed(center)) return Outcome::kDone;
  if (!reader.read_options(kSource + 1)) return Outcome::kDone;
  const Search& search = reader.search();
  Places places;
  PlaceScan scan;
  const uint64_t budget = search.members_for(SlicedRun::one_step_limit(call, search.destination != 0));
  if (budget > 0 && size > 1) SlicedCommand::limit_step(call);
  if (size > 0 && scan.scan(call, source, search, budget, places)) {
    if (const std::optional<Outcome> outcome = search_in_slices(call, source, size, search, kEvent)) return *outcome;
    scan.scan(call, source, search, UINT64_MAX, places);
  }
  choose(search, places);
  if (search.destination != 0) return store_places(call, search, places, kEvent);
  call.reply().array(places.size());
  for (const Found& place : places) reply_place(call, search, place);
  return Outcome::kDone;
}

constexpr std::string_view kComplexity = "O(N + log(M)) for N places around the area, of M";

constexpr KeyOption kStore[] = {{"STORE"}, {"STOREDIST"}};

constexpr CommandDefaults kDefaults = {
    .keys = {1, 1, 1}, .scope = Scope::kShard, .categories = "geo", .group = "geo", .complexity = kComplexity};

constexpr CommandSpec kCommands[] = {
    {.name = "georadius",
     .arity = -6,
     .flags = kWrite | kDenyOom | kMovableKeys,
     .run = search<Form::kRadius, Center::kPoint>,
     .key_use = "RO ACCESS; OW UPDATE; OW UPDATE",
     .since = "3.2.0",
     .summary = "Places within a circle around a point, replied or stored",
     .syntax = "<key:key> <longitude:double> <latitude:double> <radius:double> (M|KM|FT|MI) "
               "[WITHCOORD] [WITHDIST] [WITHHASH] [COUNT <count:integer> [ANY]] [ASC|DESC] "
               "[STORE <destination:key>] [STOREDIST <distances:key>]",
     .key_options = kStore},
    {.name = "georadiusbymember",
     .arity = -5,
     .flags = kWrite | kDenyOom | kMovableKeys,
     .run = search<Form::kRadius, Center::kMember>,
     .key_use = "RO ACCESS; OW UPDATE; OW UPDATE",
     .since = "3.2.0",
     .summary = "Places within a circle around one of them, replied or stored",
     .syntax = "<key:key> <member:string> <radius:double> (M|KM|FT|MI) "
               "[WITHCOORD] [WITHDIST] [WITHHASH] [COUNT <count:integer> [ANY]] [ASC|DESC] "
               "[STORE <destination:key>] [STOREDIST <distances:key>]",
     .key_options = kStore},
    {.name = "georadius_ro",
     .arity = -6,
     .flags = kReadonly,
     .run = search<Form::kRadiusReadonly, Center::kPoint>,
     .key_use = "RO ACCESS",
     .since = "3.2.10",
     .summary = "Places within a circle around a point",
     .syntax = "<key:key> <longitude:double> <latitude:double> <radius:double> (M|KM|FT|MI) "
               "[WITHCOORD] [WITHDIST] [WITHHASH] [COUNT <count:integer> [ANY]] [ASC|DESC]"},
    {.name = "georadiusbymember_ro",
     .arity = -5,
     .flags = kReadonly,
     .run = search<Form::kRadiusReadonly, Center::kMember>,
     .key_use = "RO ACCESS",
     .since = "3.2.10",
     .summary = "Places within a circle around one of them",
     .syntax = "<key:key> <member:string> <radius:double> (M|KM|FT|MI) "
               "[WITHCOORD] [WITHDIST] [WITHHASH] [COUNT <count:integer> [ANY]] [ASC|DESC]"},
    {.name = "geosearch",
     .arity = -7,
     .flags = kReadonly,
     .run = search<Form::kSearch>,
     .key_use = "RO ACCESS",
     .since = "6.2.0",
     .summary = "Places within a circle, a box or a polygon",
     .syntax = "<key:key> [FROMMEMBER <member:string>|FROMLONLAT <longitude:double> <latitude:double>] "
               "(BYRADIUS <radius:double> (M|KM|FT|MI)|BYBOX <width:double> <height:double> (M|KM|FT|MI)|"
               "BYPOLYGON <num-vertices:integer> (<vertex-longitude:double> <vertex-latitude:double>)…) "
               "[ASC|DESC] [COUNT <count:integer> [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]"},
    {.name = "geosearchstore",
     .arity = -8,
     .flags = kWrite | kDenyOom,
     .keys = {1, 2, 1},
     .run = search<Form::kSearchStore>,
     .key_use = "OW UPDATE; RO ACCESS",
     .since = "6.2.0",
     .summary = "Stores the places within a circle, a box or a polygon, or their distances",
     .syntax = "<destination:key> <source:key> "
               "[FROMMEMBER <member:string>|FROMLONLAT <longitude:double> <latitude:double>] "
               "(BYRADIUS <radius:double> (M|KM|FT|MI)|BYBOX <width:double> <height:double> (M|KM|FT|MI)|"
               "BYPOLYGON <num-vertices:integer> (<vertex-longitude:double> <vertex-latitude:double>)…) "
               "[ASC|DESC] [COUNT <count:integer> [ANY]] [STOREDIST]"},
};

}  // namespace

CommandFamily geo_search_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
