// SORT and SORT_RO: the elements of a list, a set or a sorted set in another order, or what their names lead to.
#include <absl/container/inlined_vector.h>

#include <algorithm>
#include <cerrno>
#include <cmath>
#include <cstdlib>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "quorum/model/position.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/bulk_commands.h"
#include "server/commands/data/common/collection.h"
#include "server/table/router.h"

namespace capstan {

namespace {

constexpr std::string_view kElementItself = "#";
constexpr std::string_view kBadScore = "ERR One or more scores can't be converted into double";
constexpr char kPlace = '*';  // where a pattern has the element

struct SortOptions {
  bool sorted = true;
  bool alpha = false;
  bool descending = false;
  std::string_view by;  // empty: the element itself
  absl::InlinedVector<std::string_view, 4> get;
  int64_t offset = 0;
  int64_t count = -1;  // negative: all
  size_t store = 0;    // which argument is the destination; 0: none
};

// --- options

// Outside a transaction across shards, the pattern must lead to the shard of the key that is sorted.
bool is_reachable(Call& call, std::string_view pattern) {
  return pattern == kElementItself || call.reaches_other_shards() ||
         call.router->prefix_stays_with(call.args[1], pattern.substr(0, pattern.find(kPlace)));
}

Outcome refuse_pattern(Call& call, std::string_view option) {
  return reply_error(call, "ERR " + std::string(option) +
                               " option of SORT denied in cluster mode when keys formed by the pattern may be in "
                               "different slots.");
}

// False: refused, the error is replied.
bool parse_limit(Call& call, size_t index, SortOptions& options) {
  const std::optional<int64_t> offset = integer_argument(call, index);
  if (!offset) return false;
  const std::optional<int64_t> count = integer_argument(call, index + 1);
  if (!count) return false;
  options.offset = *offset;
  options.count = *count;
  return true;
}

bool parse_by(Call& call, std::string_view pattern, SortOptions& options) {
  options.by = pattern;
  if (!pattern.contains(kPlace)) {
    options.sorted = false;
  } else if (!is_reachable(call, pattern)) {
    refuse_pattern(call, "BY");
    return false;
  }
  return true;
}

bool parse_get(Call& call, std::string_view pattern, SortOptions& options) {
  options.get.push_back(pattern);
  if (is_reachable(call, pattern)) return true;
  refuse_pattern(call, "GET");
  return false;
}

std::optional<SortOptions> parse_options(Call& call, bool may_store) {
  SortOptions options;
  const std::span<const std::string_view> args = call.args;
  for (size_t i = 2; i < args.size(); ++i) {
    const size_t behind = args.size() - i - 1;
    bool good = true;
    if (same_word(args[i], "asc")) {
      options.descending = false;
    } else if (same_word(args[i], "desc")) {
      options.descending = true;
    } else if (same_word(args[i], "alpha")) {
      options.alpha = true;
    } else if (same_word(args[i], "limit") && behind >= 2) {
      good = parse_limit(call, i + 1, options);
      i += 2;
    } else if (same_word(args[i], "store") && may_store && behind >= 1) {
      options.store = ++i;
    } else if (same_word(args[i], "by") && behind >= 1) {
      good = parse_by(call, args[++i], options);
    } else if (same_word(args[i], "get") && behind >= 1) {
      good = parse_get(call, args[++i], options);
    } else {
      good = false;
      reply_syntax_error(call);
    }
    if (!good) return std::nullopt;
  }
  return options;
}

// --- what patterns lead to

struct Found {
  bool resident = true;
  std::optional<std::string_view> value;  // lives as long as the record
};

// The string whose key is the pattern with the element in its place, or a field of a hash: "weight_*",
// "object_*->name".
Found look_up(Call& call, std::string_view pattern, std::string_view element) {
  constexpr std::string_view kArrow = "->";
  if (pattern == kElementItself) return {.value = element};
  const size_t place = pattern.find(kPlace);
  if (place == std::string_view::npos) return {};
  std::string_view behind = pattern.substr(place + 1), field;
  if (const size_t arrow = behind.find(kArrow); arrow != std::string_view::npos) {
    field = behind.substr(arrow + kArrow.size());
    if (!field.empty()) behind = behind.substr(0, arrow);
  }
  std::string name(pattern.substr(0, place));
  name.append(element).append(behind);
  const KeyRef key(call.database, call.eval().keep(name));
  if ((call.reaches_other_shards() && !call.eval().branch()->is_readable(key)) || !call.eval().keys().resident(key))
    return {.resident = false};
  call.eval().keys().notify_if_missing(key);
  if (!field.empty()) {
    if (call.eval().collections().find(key, ElementKind::kField).lookup != Lookup::kFound) return {};
    const std::optional<std::string_view> value = call.eval().collections().element(key, field);
    return {.value = value ? std::optional(call.eval().keep(*value)) : std::nullopt};
  }
  if (!call.eval().strings().resident(key)) return {.resident = false};
  const StringRead read = call.eval().strings().get(key);
  if (read.lookup != Lookup::kFound) return {};
  const std::string_view value = call.eval().keep(read.value);
  call.eval().strings().release(read);
  return {.value = value};
}

// --- the order

struct Item {
  std::string_view element;
  double score = 0;
  std::optional<std::string_view> text;  // ALPHA: what it is sorted by
};

// As Redis reads them: with leading space, and up to a NUL.
std::optional<double> score_of(std::string_view text) {
  if (const std::optional<int64_t> integer = resp::parse_integer(text)) return static_cast<double>(*integer);
  const std::string terminated(text);
  char* end;
  errno = 0;
  const double score = std::strtod(terminated.c_str(), &end);
  if (*end != '\0' || errno == ERANGE || std::isnan(score)) return std::nullopt;
  return score;
}

// What each item is sorted by. Nullopt: done; else refused, or something has to be fetched.
std::optional<Outcome> weigh(Call& call, const SortOptions& options, std::vector<Item>& items) {
  bool resident = true;
  for (Item& item : items) {
    Found weight{.value = item.element};
    if (!options.by.empty()) weight = look_up(call, options.by, item.element);
    resident &= weight.resident;
    if (options.alpha) {
      item.text = weight.value;
    } else if (weight.value && resident) {
      const std::optional<double> score = score_of(*weight.value);
      if (!score) return reply_error(call, kBadScore);
      item.score = *score;
    }
  }
  return resident ? std::nullopt : std::optional(Outcome::kFetch);
}

void sort_items(const SortOptions& options, std::vector<Item>& items) {
  const auto before = [&options](const Item& a, const Item& b) {
    if (options.alpha) return a.text < b.text;
    return a.score != b.score ? a.score < b.score : a.element < b.element;
  };
  const auto after = [&before](const Item& a, const Item& b) { return before(b, a); };
  options.descending ? std::stable_sort(items.begin(), items.end(), after)
                     : std::stable_sort(items.begin(), items.end(), before);
}

// `count` elements from that rank on; backwards: counted from the last one.
std::vector<Item> read_items(Call& call, const KeyRef& key, uint64_t size, uint64_t first, uint64_t count,
                             bool backwards) {
  std::vector<Item> items;
  if (count == 0) return items;
  const bool values = call.eval().keys().kind(key) == ElementKind::kPosition;
  call.eval().memory().charge(count * sizeof(Item));
  items.reserve(count);
  call.eval().collections().walk(key, backwards ? size - 1 - first : first, backwards, [&](const Element& element) {
    items.push_back({call.eval().keep(values ? element.value : element.id)});
    return items.size() < count;
  });
  return items;
}

// --- the commands

// The number of elements of a list, set or sorted set.
CollectionRead sortable(Call& call, const KeyRef& key) {
  const std::optional<ElementKind> kind = call.eval().keys().kind(key);
  if (!kind) return {};
  const bool can = *kind == ElementKind::kPosition || *kind == ElementKind::kMember || *kind == ElementKind::kScore;
  return can ? call.eval().collections().find(key, *kind) : CollectionRead{Lookup::kWrongType};
}

// Which of the sorted elements LIMIT asks for.
RankRange limited_ranks(const SortOptions& options, uint64_t size) {
  const uint64_t first = std::min(static_cast<uint64_t>(std::max<int64_t>(options.offset, 0)), size);
  return {first, options.count < 0 ? size - first : std::min(static_cast<uint64_t>(options.count), size - first)};
}

// The elements that are asked for, in their order.
std::optional<Outcome> select_items(Call& call, const KeyRef& key, uint64_t size, const SortOptions& options,
                                    std::vector<Item>& items) {
  const auto [first, count] = limited_ranks(options, size);
  const std::optional<ElementKind> kind = call.eval().keys().kind(key);
  if (!options.sorted) {
    items = read_items(call, key, size, first, count, options.descending && kind != ElementKind::kMember);
    return std::nullopt;
  }
  items = read_items(call, key, size, 0, size, false);
  if (const std::optional<Outcome> outcome = weigh(call, options, items)) return outcome;
  call.eval().memory().charge(items.size() / 2 * sizeof(Item));  // for merging
  sort_items(options, items);
  items.erase(items.begin(), items.begin() + static_cast<ptrdiff_t>(first));
  items.resize(count);
  return std::nullopt;
}

Outcome store(Call& call, const KeyRef& key, std::span<const std::optional<std::string_view>> values) {
  std::vector<Element> stored;
  call.eval().memory().expect_write(0, values.size());
  stored.reserve(values.size());
  const LogId log = call.eval().log();
  std::string position = position_of(log, first_position());
  for (const std::optional<std::string_view>& value : values) {
    stored.push_back({call.eval().keep(position), value.value_or("")});
    position = position_of(log, position_after(position));
  }
  store_elements(call, key, ElementKind::kPosition, stored, "sortstore");
  call.reply().integer(static_cast<int64_t>(stored.size()));
  return Outcome::kDone;
}

// --- in slices

// A merge sort: each slice becomes a sorted run, and a heap merges the runs, so it can stop anywhere.
class SlicedSort final : public SlicedResult {
 public:
  // Reads, skips or outputs up to `budget` elements. Returns whether work remains.
  bool step(Call& call, const KeyRef& key, uint64_t size, const SortOptions& options, uint64_t budget) {
    const RankRange wanted = limited_ranks(options, size);
    if (!options.sorted) {
      const bool backwards = options.descending && call.eval().keys().kind(key) != ElementKind::kMember;
      const uint64_t count = std::min(budget, wanted.count - items);
      for (const Item& item : read_items(call, key, size, wanted.first + items, count, backwards))
        output(call, item.element);
      return items < wanted.count;
    }
    if (read_ < size) {
      const std::vector<Item> slice = read_items(call, key, size, read_, std::min(budget, size - read_), false);
      failed_ = !add_run(slice, options, wanted.first + wanted.count);
      read_ += slice.size();
      return !failed_;
    }
    for (; budget > 0 && items < wanted.count; --budget, ++merged_) {
      if (merged_ >= wanted.first) output(call, runs_.front().first.id);
      drop_first(options);
    }
    return items < wanted.count;
  }

  // An element is not a number.
  bool failed() const { return failed_; }

 private:
  // The word is the score, or with ALPHA the first bytes. The id is the element.
  using Place = lmdb_store::Place;
  using Weighed = std::pair<uint64_t, std::string>;
  struct Run {
    Place first;
    std::unique_ptr<std::deque<Weighed>> elements;  // never empty; it frees its memory as the reply grows

    void note_first() { first = {elements->front().first, elements->front().second}; }
  };

  static bool comes_before(const Place& a, const Place& b, bool descending) {
    if (a.word != b.word) return (a.word < b.word) != descending;
    return descending ? b.id < a.id : a.id < b.id;
  }
  static auto heap_order(const SortOptions& options) {
    return [descending = options.descending](const Run& a, const Run& b) {
      return comes_before(b.first, a.first, descending);
    };
  }

  // Keeps only the first `limit` elements in sorted order. Returns false if an element is not a number.
  bool add_run(std::span<const Item> slice, const SortOptions& options, uint64_t limit) {
    std::vector<Place> places;
    places.reserve(slice.size());
    for (const Item& item : slice) {
      if (options.alpha) {
        places.push_back({lmdb_store::place_by_position(item.element).word, item.element});
      } else if (const std::optional<double> score = score_of(item.element)) {
        places.push_back(lmdb_store::place_by_score(*score, item.element));
      } else {
        return false;
      }
    }
    const auto before = [descending = options.descending](const Place& a, const Place& b) {
      return comes_before(a, b, descending);
    };
    if (limit < places.size()) {
      std::nth_element(places.begin(), places.begin() + static_cast<ptrdiff_t>(limit), places.end(), before);
      places.resize(limit);
    }
    if (places.empty()) return true;
    std::sort(places.begin(), places.end(), before);
    Run& run = runs_.emplace_back(Place(), std::make_unique<std::deque<Weighed>>());
    for (const Place& place : places) {
      run.elements->emplace_back(place.word, place.id);
      working_bytes += sizeof(Weighed) + place.id.size();
    }
    run.note_first();
    std::push_heap(runs_.begin(), runs_.end(), heap_order(options));
    return true;
  }

  void drop_first(const SortOptions& options) {
    std::pop_heap(runs_.begin(), runs_.end(), heap_order(options));
    Run& run = runs_.back();
    working_bytes -= sizeof(Weighed) + run.first.id.size();
    run.elements->pop_front();
    if (run.elements->empty()) return runs_.pop_back();
    run.note_first();
    std::push_heap(runs_.begin(), runs_.end(), heap_order(options));
  }

  void output(Call& call, std::string_view element) {
    writer ? writer->add({{}, element}) : call.reply().bulk(element);
    ++items;
  }

  std::vector<Run> runs_;  // a heap
  uint64_t read_ = 0;
  uint64_t merged_ = 0;
  bool failed_ = false;
};

// nullopt: it has to run in one step, as with patterns, whose keys could change between the slices.
std::optional<Outcome> sort_in_slices(Call& call, const KeyRef& key, uint64_t size, const SortOptions& options) {
  if (!options.get.empty() || (options.sorted && !options.by.empty())) return std::nullopt;
  std::optional<BulkTarget> target;
  if (options.store != 0) target.emplace(BulkTarget{call.key(options.store), ElementKind::kPosition});
  SlicedRun run(call, {{{key, size}}, options.sorted ? size : limited_ranks(options, size).count}, target);
  if (!run) return std::nullopt;
  auto* const result = run.advance<SlicedSort>([&](SlicedSort& sort, Slice) {
    bool more = false;
    sort.append(call, [&] { more = sort.step(call, key, size, options, run.slice_elements()); });
    return more;
  });
  if (result == nullptr) return run.pause();
  if (result->failed()) return reply_error(call, kBadScore);
  if (target) return store_staged(call, *result->bulk_writer(), target->key, target->kind, "sortstore");
  result->send_array(call);
  return Outcome::kDone;
}

template <bool may_store>
Outcome sort(Call& call) {
  std::optional<SortOptions> options = parse_options(call, may_store);
  if (!options) return Outcome::kDone;
  const KeyRef key = call.key(1);
  const auto [lookup, size] = sortable(call, key);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  if (may_store) call.eval().keys().notify_if_missing(key);  // else the shard says it
  if (!options->sorted && (options->store != 0 || call.from_script) &&
      call.eval().keys().kind(key) == ElementKind::kMember) {
    // Neither a stored list nor a script's result may depend on how the set is stored.
    options->sorted = options->alpha = true;
    options->by = {};
  }
  if (const std::optional<Outcome> outcome = sort_in_slices(call, key, size, *options)) return *outcome;
  std::vector<Item> items;
  if (const std::optional<Outcome> outcome = select_items(call, key, size, *options, items)) return *outcome;
  if (options->get.empty()) options->get.push_back(kElementItself);
  std::vector<std::optional<std::string_view>> values;
  call.eval().memory().charge(items.size() * options->get.size() * sizeof(values[0]));
  values.reserve(items.size() * options->get.size());
  bool resident = true;
  size_t reply_bytes = 0;
  for (const Item& item : items) {
    for (const std::string_view pattern : options->get) {
      if (call.reply().over_limit(reply_bytes)) break;
      const Found found = look_up(call, pattern, item.element);
      resident &= found.resident;
      values.push_back(found.value);
      if (options->store == 0) reply_bytes += found.value.value_or("").size();
    }
  }
  if (!resident) return Outcome::kFetch;
  if (options->store != 0) return store(call, call.key(options->store), values);
  call.reply().array(values.size());
  for (const auto& value : values) value ? call.reply().bulk(*value) : call.reply().null();
  return Outcome::kDone;
}

constexpr KeyOption kOptions[] = {{"STORE"}, {"LIMIT", 2}, {"BY", 1}, {"GET", 1}};

constexpr CommandDefaults kDefaults = {.keys = {1, 1, 1},
                                       .scope = Scope::kShard,
                                       .categories = "set sortedset list dangerous",
                                       .group = "generic",
                                       .complexity = "O(N * log(N)) for N elements"};

constexpr CommandSpec kCommands[] = {
    {.name = "sort",
     .arity = -2,
     .flags = kWrite | kDenyOom | kMovableKeys,
     .traits = kReadsPatterns,
     .run = sort<true>,
     .key_use = "RO ACCESS; ? RO ACCESS; ? OW UPDATE",
     .since = "1.0.0",
     .summary = "Sorts a list, a set or a sorted set",
     .syntax = "<key:key> [BY <pattern:pattern>] [LIMIT <offset:integer> <count:integer>] [(GET <pattern:pattern>)…] "
               "[ASC|DESC] [ALPHA] [STORE <destination:key>]",
     .key_options = kOptions},
    {.name = "sort_ro",
     .arity = -2,
     .flags = kReadonly | kMovableKeys,
     .traits = kReadsPatterns,
     .run = sort<false>,
     .key_use = "RO ACCESS; ? RO ACCESS",
     .since = "7.0.0",
     .summary = "SORT without STORE",
     .syntax = "<key:key> [BY <pattern:pattern>] [LIMIT <offset:integer> <count:integer>] [(GET <pattern:pattern>)…] "
               "[ASC|DESC] [ALPHA]"},
};

}  // namespace

CommandFamily sort_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
