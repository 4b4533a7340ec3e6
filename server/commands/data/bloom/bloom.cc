// The BF commands (docs/reference/types.md).
#include "server/commands/data/bloom/chunks.h"
#include "server/commands/data/bloom/filter_options.h"
#include "server/commands/data/common/arguments.h"

namespace capstan::bloom {
namespace {

constexpr std::string_view kNotFoundError = "ERR not found";
constexpr std::string_view kMalformedError = "ERR the Bloom filter is malformed";

// A command runs in one piece, and may look for each item in every layer.
constexpr size_t kMaxItemsTimesLayers = 20'000'000;
constexpr std::string_view kTooMuchWorkError = "ERR items times layers exceed 20000000: send fewer items at once";

enum class ReplyShape { kSingle, kArray };

bool is_readable(const Filter& filter) {
  return filter.lookup() != Lookup::kWrongType && filter.condition() == Filter::Condition::kUsable;
}

// Precondition: the filter is missing or not readable.
Outcome refuse_filter(Call& call, const Filter& filter) {
  if (filter.lookup() == Lookup::kWrongType) return reply_wrong_type(call);
  if (!filter.exists()) return reply_error(call, kNotFoundError);
  if (filter.condition() == Filter::Condition::kMalformed) return reply_error(call, kMalformedError);
  return reply_error(call, "ERR the Bloom filter is partly loaded: finish or repeat BF.LOADCHUNK, or delete the key");
}

Outcome reserve(Call& call) {
  const Options options = parse_reserve(call.args);
  if (!options.error.empty()) return reply_error(call, options.error);
  const KeyRef key = call.key(1);
  Filter filter(call.eval(), key);
  if (filter.lookup() == Lookup::kWrongType) return reply_wrong_type(call);
  if (filter.exists()) return reply_error(call, "ERR item exists");
  filter.create(options.parameters);
  filter.commit();
  call.eval().notifier().notify(EventClass::kModule, "bf.reserve", key);
  call.reply().ok();
  return Outcome::kDone;
}

void write_addition(resp::Writer& reply, Filter::Addition addition) {
  if (addition == Filter::Addition::kFull) return reply.error("ERR non scaling filter is full");
  if (addition == Filter::Addition::kTooManyLayers)
    return reply.error("ERR filter is full: it has too many layers to grow");
  reply.boolean(addition == Filter::Addition::kAdded);
}

Outcome add_items(Call& call, const Options& options, ReplyShape shape) {
  if (!options.error.empty()) return reply_error(call, options.error);
  const KeyRef key = call.key(1);
  Filter filter(call.eval(), key);
  if (!is_readable(filter) || (!filter.exists() && !options.may_create)) return refuse_filter(call, filter);
  filter.create(options.parameters);
  const size_t reply_start = call.reply().position();
  if (shape == ReplyShape::kArray) call.reply().array(options.items.size());
  for (const std::string_view item : options.items) {
    if (options.items.size() * filter.layers().size() > kMaxItemsTimesLayers) {
      call.reply().out().truncate(reply_start);
      return reply_error(call, kTooMuchWorkError);
    }
    write_addition(call.reply(), filter.add(item));
  }
  if (filter.commit()) call.eval().notifier().notify(EventClass::kModule, "bf.add", key);
  return Outcome::kDone;
}

Outcome add(Call& call) { return add_items(call, {.items = call.args.subspan(2)}, ReplyShape::kSingle); }
Outcome madd(Call& call) { return add_items(call, {.items = call.args.subspan(2)}, ReplyShape::kArray); }
Outcome insert(Call& call) { return add_items(call, parse_insert(call.args), ReplyShape::kArray); }

Outcome test_items(Call& call, ReplyShape shape) {
  Filter filter(call.eval(), call.key(1));
  if (!is_readable(filter)) return refuse_filter(call, filter);
  const size_t items = call.args.size() - 2;
  if (items * filter.layers().size() > kMaxItemsTimesLayers) return reply_error(call, kTooMuchWorkError);
  if (shape == ReplyShape::kArray) call.reply().array(items);
  for (const std::string_view item : call.args.subspan(2)) call.reply().boolean(filter.contains(item));
  return Outcome::kDone;
}

Outcome exists(Call& call) { return test_items(call, ReplyShape::kSingle); }
Outcome mexists(Call& call) { return test_items(call, ReplyShape::kArray); }

Outcome card(Call& call) {
  const Filter filter(call.eval(), call.key(1));
  if (!is_readable(filter)) return refuse_filter(call, filter);
  call.reply().integer(static_cast<int64_t>(filter.items()));
  return Outcome::kDone;
}

struct InfoField {
  std::string_view option;
  std::string_view name;
  std::optional<uint64_t> value;
};

std::vector<InfoField> info_fields(const Filter& filter) {
  uint64_t capacity = 0;
  uint64_t bytes = 0;
  for (const Filter::CountedLayer& counted : filter.layers()) {
    capacity += counted.layer.capacity();
    bytes += counted.layer.bytes();
  }
  std::optional<uint64_t> expansion;
  if (const Filter::CountedLayer* const growing = filter.growing_layer()) expansion = growing->layer.expansion();
  return {{"capacity", "Capacity", capacity},
          {"size", "Size", bytes},
          {"filters", "Number of filters", filter.layers().size()},
          {"items", "Number of items inserted", filter.items()},
          {"expansion", "Expansion rate", expansion}};
}

Outcome info(Call& call) {
  if (call.args.size() > 3) return reply_wrong_arity(call, *call.spec);
  const Filter filter(call.eval(), call.key(1));
  if (!is_readable(filter) || !filter.exists()) return refuse_filter(call, filter);
  std::vector<InfoField> fields = info_fields(filter);
  if (call.args.size() == 3)
    std::erase_if(fields, [&](const InfoField& field) { return !same_word(field.option, call.args[2]); });
  if (fields.empty()) return reply_error(call, "ERR Invalid information value");
  resp::Writer& reply = call.reply();
  const bool named = fields.size() > 1 || reply.protocol() == resp::Protocol::kResp3;
  named ? reply.map(fields.size()) : reply.array(1);
  for (const InfoField& field : fields) {
    if (named) reply.simple(field.name);
    field.value ? reply.integer(static_cast<int64_t>(*field.value)) : reply.null();
  }
  return Outcome::kDone;
}

// nullopt: refused, the error is replied.
std::optional<uint64_t> iterator_argument(Call& call) {
  const std::optional<int64_t> iterator = resp::parse_integer(call.args[2]);
  if (iterator && *iterator >= 0 && *iterator <= int64_t{kLastIterator}) return static_cast<uint64_t>(*iterator);
  reply_error(call, "ERR invalid iterator");
  return std::nullopt;
}

Outcome reply_chunk(Call& call, uint64_t iterator, std::string_view bytes) {
  call.reply().array(2);
  call.reply().integer(static_cast<int64_t>(iterator));
  call.reply().bulk(bytes);
  return Outcome::kDone;
}

Outcome scandump(Call& call) {
  const std::optional<uint64_t> iterator = iterator_argument(call);
  if (!iterator) return Outcome::kDone;
  const KeyRef key = call.key(1);
  const Filter filter(call.eval(), key);
  if (!is_readable(filter) || !filter.exists()) return refuse_filter(call, filter);
  if (*iterator == kLastIterator) return reply_chunk(call, 0, "");
  const std::optional<Chunk> chunk = dump_chunk(call.eval(), key, filter, *iterator);
  return chunk ? reply_chunk(call, chunk->to, encode_chunk(*chunk)) : reply_error(call, kMalformedError);
}

Outcome loadchunk(Call& call) {
  // The progress of two concurrent loads could not be merged.
  if (!call.eval().log().agreed()) return reply_error(call, "ERR BF.LOADCHUNK needs the consistency level STRONG");
  const std::optional<uint64_t> iterator = iterator_argument(call);
  if (!iterator) return Outcome::kDone;
  const KeyRef key = call.key(1);
  const Filter filter(call.eval(), key);
  if (filter.lookup() == Lookup::kWrongType) return reply_wrong_type(call);
  const std::optional<Chunk> chunk = decode_chunk(call.args[3]);
  if (!chunk)
    return reply_error(call, "ERR received bad data: the chunk is damaged, or not from Capstan's BF.SCANDUMP");
  if (chunk->to != *iterator) return reply_error(call, "ERR invalid iterator: it belongs to another chunk");
  if (chunk->from != 0 && !filter.has_loaded({chunk->source, chunk->from}))
    return reply_error(call, filter.exists() ? "ERR the chunk does not follow the last one loaded" : kNotFoundError);
  load_chunk(call.eval(), key, *chunk);
  call.eval().notifier().notify(EventClass::kModule, "bf.loadchunk", key);
  call.reply().ok();
  return Outcome::kDone;
}

constexpr std::string_view kPerLayer = "O(L) for L layers";
constexpr std::string_view kPerItemAndLayer = "O(N * L) for N items and L layers";

constexpr CommandDefaults kDefaults = {
    .keys = {1, 1, 1}, .scope = Scope::kShard, .categories = "bloom", .group = "bf", .elements = ElementKind::kBloom};

constexpr CommandSpec kCommands[] = {
    {.name = "bf.reserve",
     .arity = -4,
     .flags = kWrite | kDenyOom | kFast,
     .run = reserve,
     .key_use = "RW INSERT",
     .since = "8.0.0",
     .complexity = "O(1)",
     .summary = "Creates an empty Bloom filter",
     .syntax = "<key:key> <error_rate:double> <capacity:integer> [EXPANSION <expansion:integer>] [NONSCALING]"},
    {.name = "bf.add",
     .arity = 3,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kOnlyAdds,
     .run = add,
     .key_use = "RW INSERT",
     .since = "8.0.0",
     .complexity = kPerLayer,
     .summary = "Adds an item to a Bloom filter, and replies whether it was new",
     .syntax = "<key:key> <item:string>"},
    {.name = "bf.madd",
     .arity = -3,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kOnlyAdds,
     .run = madd,
     .key_use = "RW INSERT",
     .since = "8.0.0",
     .complexity = kPerItemAndLayer,
     .summary = "Adds items to a Bloom filter, and replies which were new",
     .syntax = "<key:key> <item:string>…"},
    {.name = "bf.insert",
     .arity = -4,
     .flags = kWrite | kDenyOom | kFast,
     .run = insert,
     .key_use = "RW INSERT",
     .since = "8.0.0",
     .complexity = kPerItemAndLayer,
     .summary = "Adds items to a Bloom filter, with options for creating it",
     .syntax =
         "<key:key> [CAPACITY <capacity:integer>] [ERROR <error:double>] [EXPANSION <expansion:integer>] [NOCREATE] "
         "[NONSCALING] ITEMS <item:string>…"},
    {.name = "bf.exists",
     .arity = 3,
     .flags = kReadonly | kFast,
     .run = exists,
     .key_use = "RO ACCESS",
     .since = "8.0.0",
     .complexity = kPerLayer,
     .summary = "Replies whether an item may be in a Bloom filter",
     .syntax = "<key:key> <item:string>"},
    {.name = "bf.mexists",
     .arity = -3,
     .flags = kReadonly | kFast,
     .run = mexists,
     .key_use = "RO ACCESS",
     .since = "8.0.0",
     .complexity = kPerItemAndLayer,
     .summary = "Replies which items may be in a Bloom filter",
     .syntax = "<key:key> <item:string>…"},
    {.name = "bf.card",
     .arity = 2,
     .flags = kReadonly | kFast,
     .run = card,
     .key_use = "RO ACCESS",
     .since = "8.0.0",
     .complexity = kPerLayer,
     .summary = "Replies how many items a Bloom filter has taken as new",
     .syntax = "<key:key>"},
    {.name = "bf.info",
     .arity = -2,
     .flags = kReadonly | kFast,
     .run = info,
     .key_use = "RO ACCESS",
     .since = "8.0.0",
     .complexity = kPerLayer,
     .summary = "Replies the capacity, size and counts of a Bloom filter",
     .syntax = "<key:key> [CAPACITY|SIZE|FILTERS|ITEMS|EXPANSION]"},
    {.name = "bf.scandump",
     .arity = 3,
     .flags = kReadonly,
     .run = scandump,
     .key_use = "RO ACCESS",
     .since = "8.0.0",
     .complexity = "O(N) for a chunk of N bytes",
     .summary = "Replies the next chunk of a Bloom filter, for BF.LOADCHUNK",
     .syntax = "<key:key> <iterator:integer>"},
    {.name = "bf.loadchunk",
     .arity = 4,
     .flags = kWrite | kDenyOom,
     .run = loadchunk,
     .key_use = "RW UPDATE",
     .since = "8.0.0",
     .complexity = "O(N) for a chunk of N bytes",
     .summary = "Loads a chunk from BF.SCANDUMP into a Bloom filter",
     .syntax = "<key:key> <iterator:integer> <data:string>"},
};

}  // namespace
}  // namespace capstan::bloom

namespace capstan {

CommandFamily bloom_commands() { return {bloom::kCommands, bloom::kDefaults}; }

}  // namespace capstan
