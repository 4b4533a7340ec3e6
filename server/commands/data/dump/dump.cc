// DUMP and RESTORE, and the RDB.* commands that SYNC, MIGRATE and capstan-admin import run on shards.
#include "formats/rdb/checksum.h"
#include "formats/rdb/output.h"
#include "lmdb-store/keyspace/read_ahead.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/scan_options.h"
#include "server/commands/data/common/slicing.h"
#include "server/commands/data/common/string_reply.h"
#include "server/commands/data/common/version_text.h"
#include "server/commands/data/dump/import_marks.h"
#include "server/commands/data/dump/restored_value.h"
#include "server/commands/data/dump/value_dump.h"
#include "server/commands/data/lists/list_ends.h"
#include "server/commands/data/streams/stream_arguments.h"
#include "server/process/log.h"

namespace capstan {
namespace {

constexpr size_t kDumpPieceBytes = 256 << 10;

template <CommandFunction function>
Outcome replying_format_errors(Call& call) try {
  return function(call);
} catch (const rdb::FormatError& error) {
  return reply_error(call, std::string("ERR Bad data format: ") + error.what());
} catch (const BadTrailer&) {
  return reply_error(call, "ERR DUMP payload version or checksum are wrong");
}

// The reply's pieces are the bytes of the payload, without its trailer.
struct SlicedDump final : SlicedResult {
  // Returns whether more remains.
  bool step(Call& call, uint64_t elements) {
    constexpr uint64_t kBytesPerElement = 32;
    if (!steps) {
      name = call.args[1];
      steps.emplace(dump_collection(call.eval(), {call.database, name}, piece));
    }
    bool more = true;
    while (more && piece.size() < elements * kBytesPerElement) more = steps->next();
    if (size == 0) type = rdb::Type{Decoder(piece).u8()};
    checksum = rdb::crc64(piece, checksum);
    size += piece.size();
    append(call, [&] { call.reply().raw(piece); });
    piece.clear();
    return more;
  }

  void reply(Call& call) {
    const std::string trailer = rdb::trailer_after(checksum, type);
    call.reply().raw("$" + std::to_string(size + trailer.size()) + "\r\n");
    send(call);
    call.reply().raw(trailer + "\r\n");
  }

  std::string name;
  std::string piece;
  std::optional<rdb::Steps> steps;
  uint64_t size = 0;
  uint64_t checksum = 0;
  rdb::Type type = rdb::Type::kString;
};

Outcome dump(Call& call) {
  const KeyRef key = call.key(1);
  if (const std::optional<ElementKind> kind = call.eval().keys().kind(key); kind && kind != ElementKind::kString) {
    const uint64_t size = call.eval().collections().find(key, *kind).size;
    if (SlicedRun run{call, {{{key, size}}, size}}) {
      auto* const result =
          run.advance<SlicedDump>([&](SlicedDump& so_far, Slice) { return so_far.step(call, run.slice_elements()); });
      if (result == nullptr) return run.pause();
      result->reply(call);
      return Outcome::kDone;
    }
  }
  std::string payload;
  uint64_t cursor = 0;
  const Lookup lookup = dump_value(call.eval(), key, cursor, SIZE_MAX, payload);
  call.eval().memory().expect(payload.size());  // the trailer may make it move
  rdb::append_trailer(payload);
  return reply_string(call, {lookup, payload});
}

struct RestoreOptions {
  bool replace = false;
  bool absolute_ttl = false;
  KeyUsage::History history;
};

// False: the error is replied.
bool parse_restore_options(Call& call, RestoreOptions& options) {
  for (size_t i = 4; i < call.args.size(); ++i) {
    const bool has_value = i + 1 < call.args.size();
    if (same_word(call.args[i], "replace")) {
      options.replace = true;
    } else if (same_word(call.args[i], "absttl")) {
      options.absolute_ttl = true;
    } else if (same_word(call.args[i], "idletime") && has_value && !options.history.frequency) {
      const std::optional<int64_t> seconds = integer_argument(call, ++i);
      if (!seconds) return false;
      if (*seconds < 0) return reject_arguments(call, "ERR Invalid IDLETIME value, must be >= 0");
      options.history.idle_s = seconds;
    } else if (same_word(call.args[i], "freq") && has_value && !options.history.idle_s) {
      const std::optional<int64_t> count = integer_argument(call, ++i);
      if (!count) return false;
      if (*count < 0 || *count > 255) return reject_arguments(call, "ERR Invalid FREQ value, must be >= 0 and <= 255");
      options.history.frequency = static_cast<uint8_t>(*count);
    } else {
      return reject_arguments(call, "ERR syntax error");
    }
  }
  return true;
}

// A payload that is decoded and checked in full: either elements, or a bulk write that is ready to commit.
class DecodedPayload {
 public:
  DecodedPayload(Call& call, const KeyRef& key, std::string_view payload)
      : call_(call), key_(key), payload_(payload), kind_(RestoredValue::kind_of(payload)) {}

  bool is_stream() const { return kind_ == ElementKind::kEntry; }

  bool has_deadlines() const { return has_deadlines_; }
  // All fields of a hash have expired.
  bool is_empty() const { return staged_ != nullptr ? staged_->elements() == 0 : elements_.empty(); }

  // The command returns any outcome but kDone as its own.
  Outcome decode() {
    if (decode_at_once(kind_ == ElementKind::kString ? UINT64_MAX : SlicedRun::one_step_limit(call_, true)))
      return Outcome::kDone;
    // Its size is unknown, and the decoder keeps a view of the payload.
    const SlicedInput input{.work = UINT64_MAX, .variant = std::bit_cast<uintptr_t>(payload_.data())};
    SlicedRun run(call_, input, BulkTarget{key_, kind_});
    if (!run) {
      decode_at_once(UINT64_MAX);
      return Outcome::kDone;
    }
    auto* const result = run.advance<Sliced>([&](Sliced& so_far, Slice) {
      RestoredValue& value = so_far.value ? *so_far.value : so_far.value.emplace(call_, payload_);
      so_far.working_bytes = value.memory_bytes();
      return value.decode(run.slice_elements(), [&](const Element& element) {
        call_.eval().memory().expect_write(element.id.size() + element.value.size(), 1);
        so_far.bulk_writer()->add(element);
      });
    });
    if (result == nullptr) return run.pause();
    staged_ = result->bulk_writer();
    has_deadlines_ = result->value->has_deadlines();
    return Outcome::kDone;
  }

  // Replaces the key.
  void store() {
    Evaluation& evaluation = call_.eval();
    evaluation.keys().remove(key_);  // it is reported as a new key
    if (kind_ == ElementKind::kString) return evaluation.strings().set(key_, elements_.front().value);
    if (staged_ != nullptr) return staged_->commit(evaluation);
    if (kind_ != ElementKind::kPosition) return evaluation.collections().assign(key_, kind_, elements_);
    std::vector<std::string_view> items;
    items.reserve(elements_.size());
    for (const Element& element : elements_) items.push_back(element.value);
    push_elements(call_, key_, 0, ListEnd::kRight, items);
  }

 private:
  struct Sliced final : SlicedResult {
    std::optional<RestoredValue> value;
  };

  // False: the payload exceeds the budget.
  bool decode_at_once(uint64_t budget) {
    elements_.clear();
    RestoredValue value(call_, payload_);
    const bool more = value.decode(budget, [this](const Element& element) {
      elements_.push_back({call_.eval().keep(element.id), call_.eval().keep(element.value), element.expire_at_ms});
    });
    has_deadlines_ = value.has_deadlines();
    return !more;
  }

  Call& call_;
  const KeyRef key_;
  const std::string_view payload_;
  const ElementKind kind_;
  std::vector<Element> elements_;
  BulkWriter* staged_ = nullptr;
  bool has_deadlines_ = false;
};

Outcome restore(Call& call) {
  RestoreOptions options;
  if (!parse_restore_options(call, options)) return Outcome::kDone;
  const KeyRef key = call.key(1);
  if (!options.replace && call.eval().keys().exists(key))
    return reply_error(call, "BUSYKEY Target key name already exists.");
  const std::optional<int64_t> ttl = integer_argument(call, 2);
  if (!ttl) return Outcome::kDone;
  if (*ttl < 0) return reply_error(call, "ERR Invalid TTL value, must be >= 0");
  const int64_t base_ms = options.absolute_ttl ? 0 : call.eval().now_ms();
  if (*ttl > INT64_MAX - base_ms) return reply_error(call, "ERR invalid expire time in 'restore' command");
  DecodedPayload value(call, key, call.args[3]);
  if (const Outcome outcome = value.decode(); outcome != Outcome::kDone) return outcome;
  if (value.is_stream() && !require_strong(call, "restoring a stream")) return Outcome::kDone;
  if (!value.is_empty() && (*ttl == 0 || base_ms + *ttl > call.eval().now_ms())) {
    value.store();
    // The last field may have expired while the payload was decoded in slices.
    if (*ttl != 0 && (!value.has_deadlines() || call.eval().keys().exists(key)))
      call.eval().keys().set_expiry(key, base_ms + *ttl);
    if (KeyUsage* const usage = call.eval().usage(); usage && (options.history.idle_s || options.history.frequency))
      usage->restore_history(key, options.history);
    call.eval().notifier().notify(EventClass::kGeneric, "restore", key);
  } else if (call.eval().keys().remove(key)) {
    call.eval().notifier().notify(EventClass::kGeneric, "del", key);
  }
  call.reply().ok();
  return Outcome::kDone;
}

// nullopt: the error is replied.
std::optional<uint64_t> dump_cursor(Call& call, std::string_view text, uint64_t flags = 0) {
  const std::optional<uint64_t> cursor = parse_cursor(text);
  if (cursor && (*cursor & ~flags) >> lmdb_store::kScanPositionBits == 0) return cursor;
  reply_error(call, "ERR invalid cursor");
  return std::nullopt;
}

// The CONFLICT error does not name the key, and the client of an export has not chosen it.
Lookup export_value(Evaluation& evaluation, const KeyRef& key, uint64_t& cursor, size_t max_bytes, std::string& out) {
  const bool refused = evaluation.conflicts().refused();
  auto dump_piece = dump_value;
  if ((cursor & kMembersCursor) != 0) dump_piece = dump_document_members;
  if ((cursor & kTextCursor) != 0) dump_piece = dump_document_text;
  const Lookup lookup = dump_piece(evaluation, key, cursor, max_bytes, out);
  if (!refused && evaluation.conflicts().refused()) {
    log_warning("cannot export the key " + key_for_log(key.name) + " of database " +
                std::to_string(evaluation.numbers().current().selected(key.database)) + ": resolve its siblings first");
  }
  return lookup;
}

// Replies the next cursor, the version, the expiry time and the bytes; or null.
Outcome rdb_read(Call& call) {
  const bool whole = same_word(call.args[2], "all");
  constexpr uint64_t kCursorFlags = kFineCursorBit | kMembersCursor | kTextCursor;
  std::optional<uint64_t> cursor = dump_cursor(call, whole ? "0" : call.args[2], kCursorFlags);
  if (!cursor) return Outcome::kDone;
  call.eval().lookups().without_use();
  const KeyRef key = call.key(1);
  const size_t max_bytes = whole ? SIZE_MAX : kDumpPieceBytes;
  // ColdAttempt does not set an administrative command aside.
  if (!is_piece_resident(call.eval(), key, *cursor, max_bytes)) return Outcome::kFetch;
  std::string bytes;
  const Lookup lookup = export_value(call.eval(), key, *cursor, max_bytes, bytes);
  if (lookup != Lookup::kFound) return reply_string(call, {lookup, {}});
  call.reply().array(4);
  call.reply().bulk(std::to_string(*cursor));
  call.reply().bulk(VersionText(call.eval().keys().digest(key)).view());
  call.reply().integer(call.eval().keys().expire_at_ms(key));
  call.reply().bulk(bytes);
  return Outcome::kDone;
}

// Collects the small keys of a scan, as an RDB file has them.
class SmallKeyDumper {
 public:
  explicit SmallKeyDumper(Evaluation& evaluation) : evaluation_(evaluation) {}

  // False: the key is too large, not in memory whole, or a Bloom filter, which the export may skip.
  bool add(const KeyRef& key) {
    constexpr size_t kMaxValueBytes = kDumpPieceBytes / 16;
    constexpr size_t kMaxWastedBytes = 4 << 20;
    if (bytes_.size() >= kDumpPieceBytes || wasted_bytes_ >= kMaxWastedBytes) return false;
    const std::optional<ElementKind> kind = evaluation_.keys().kind(key);
    if (kind == ElementKind::kBloom || (kind == ElementKind::kJson && is_large_document(key))) return false;
    if (!is_piece_resident(evaluation_, key, 0, kMaxValueBytes)) return false;
    std::string value;
    uint64_t cursor = 0;
    if (export_value(evaluation_, key, cursor, kMaxValueBytes, value) != Lookup::kFound || cursor != 0) {
      wasted_bytes_ += value.size();
      return false;
    }
    rdb::Output(bytes_).key(key.name, evaluation_.keys().expire_at_ms(key), value);
    return true;
  }

  const std::string& bytes() const { return bytes_; }

 private:
  // The first piece of a document is all of it.
  bool is_large_document(const KeyRef& key) {
    if (evaluation_.collections().find(key, ElementKind::kJson).lookup != Lookup::kFound) return true;
    size_t size = 0;
    evaluation_.collections().walk(key, 0, false, [&size](const Element& element) {
      size += element.id.size() + element.value.size();
      return size <= kDumpPieceBytes;
    });
    if (size > kDumpPieceBytes) wasted_bytes_ += size;
    return size > kDumpPieceBytes;
  }

  Evaluation& evaluation_;
  std::string bytes_;
  size_t wasted_bytes_ = 0;  // read from the keys that were too large; they count towards the request's memory
};

// Replies like SCAN. The first item has the small keys in RDB format; the others name the keys left for RDB.READ.
Outcome rdb_scan(Call& call) {
  constexpr size_t kKeysPerCall = 256;
  std::optional<uint64_t> cursor = dump_cursor(call, call.args[1]);
  if (!cursor) return Outcome::kDone;
  if (has_import_marks(call.eval())) return reply_error(call, "LOADING an import is unfinished");
  if (call.eval().keyspace().damage().damaged()) throw lmdb_store::DamagedData("an export would lack the damaged keys");
  call.eval().lookups().without_use();
  const lmdb_store::StepLimits limits{.keys = kKeysPerCall, .elements = 1024};
  if (must_fetch_first(call, [&] { return read_ahead_scan(call.eval().keyspace(), call.database, *cursor, limits); }))
    return Outcome::kFetch;
  std::vector<Scanned> found;
  call.eval().databases().scan(call.database, *cursor, kKeysPerCall, found);
  for (Scanned& scanned : found) scanned.key = call.eval().keep(scanned.key);
  bool resident = true;
  for (const Scanned& scanned : found) resident &= call.eval().keys().resident({call.database, scanned.key});
  if (!resident) return Outcome::kFetch;
  SmallKeyDumper small_keys(call.eval());
  std::erase_if(found, [&](const Scanned& one) { return small_keys.add({call.database, one.key}); });
  const DatabaseMap databases = call.eval().numbers().current();
  call.reply().array(databases.is_identity() ? 2 : 3);
  call.reply().bulk(std::to_string(*cursor));
  call.reply().array(1 + found.size());
  call.reply().bulk(small_keys.bytes());
  for (const Scanned& scanned : found) call.reply().bulk(scanned.key);
  if (!databases.is_identity()) call.reply().bulk(databases.text());
  return Outcome::kDone;
}

constexpr std::string_view kRestoreSyntax =
    "<key:key> <ttl:integer> <serialized-value:string> [REPLACE] [ABSTTL] [IDLETIME <seconds:integer>] "
    "[FREQ <frequency:integer>]";

constexpr CommandDefaults kDefaults = {.scope = Scope::kShard, .group = "server"};

constexpr CommandSpec kCommands[] = {
    {.name = "dump",
     .arity = 2,
     .flags = kReadonly,
     .keys = {1, 1, 1},
     .run = replying_format_errors<dump>,
     .categories = "keyspace",
     .key_use = "RO ACCESS",
     .group = "generic",
     .since = "2.6.0",
     .complexity = "O(N) for N elements",
     .summary = "Serializes a key's value in Redis' format",
     .syntax = "<key:key>",
     .tips = "nondeterministic_output"},
    {.name = "restore",
     .arity = -4,
     .flags = kWrite | kDenyOom,
     .keys = {1, 1, 1},
     .run = replying_format_errors<restore>,
     .categories = "keyspace dangerous",
     .key_use = "OW UPDATE",
     .group = "generic",
     .since = "2.6.0",
     .complexity = "O(N log N) for N elements",
     .summary = "Creates a key from a DUMP of Capstan, Redis or Valkey",
     .syntax = kRestoreSyntax},
    {.name = "restore-asking",
     .arity = -4,
     .flags = kWrite | kDenyOom | kAsking,
     .keys = {1, 1, 1},
     .run = replying_format_errors<restore>,
     .categories = "keyspace dangerous",
     .key_use = "OW UPDATE",
     .since = "3.0.0",
     .complexity = "O(N log N) for N elements",
     .summary = "RESTORE, as MIGRATE sends it from a Redis Cluster node",
     .syntax = kRestoreSyntax},
    {.name = "rdb.read",
     .arity = 3,
     .flags = kReadonly | kAdmin | kNoscript,
     .keys = {1, 1, 1},
     .run = replying_format_errors<rdb_read>,
     .key_use = "RO ACCESS",
     .since = "capstan",
     .complexity = "O(N) for N elements",
     .summary = "Internal to SYNC and MIGRATE: serializes a value or a piece of it",
     .syntax = "<key:key> (<cursor:integer>|ALL)"},
    {.name = "rdb.scan",
     .arity = 2,
     .flags = kReadonly | kAdmin | kNoscript | kNoMulti,
     .scope = Scope::kEveryShard,
     .run = replying_format_errors<rdb_scan>,
     .since = "capstan",
     .complexity = "O(1) per call",
     .summary = "Internal to SYNC: serializes the next keys of the database",
     .syntax = "<cursor:integer>",
     .join = Join::kCursor,
     .all_keys = AllKeys::kReads},
    {.name = "rdb.import",
     .arity = -3,
     .flags = kWrite | kAdmin | kNoscript | kNoMulti | kSkipSlowlog,
     .traits = kChangesImportMarks,
     .scope = Scope::kEveryShard,
     .run = change_import_mark,
     .since = "capstan",
     .complexity = "O(1)",
     .summary = "Internal to capstan-admin import: marks the data as incomplete, or ends that",
     .syntax = "(START|STATE|RENEW|ADOPT|OVERFULL|END) <id:integer> [<argument:string>…]",
     .join = Join::kOk,
     .all_keys = AllKeys::kWrites},
    {.name = "rdb.imports",
     .arity = -1,
     .flags = kAdmin | kNoscript | kNoMulti,
     .scope = Scope::kEveryShard,
     .run = list_import_marks,
     .since = "capstan",
     .complexity = "O(1)",
     .summary = "Internal to capstan-admin: lists the unfinished imports of every shard",
     .syntax = "[CHANGED]",
     .join = Join::kConcat},
};

}  // namespace

CommandFamily dump_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
