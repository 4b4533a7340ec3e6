#include "server/commands/data/dump/import_marks.h"

#include <algorithm>

#include "formats/rdb/import_state.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/dump/cut_over_notes.h"

namespace capstan {
namespace {

using rdb::ImportState;

constexpr size_t kMaxMarks = 256;
constexpr size_t kMaxMarkTextBytes = 4096;
constexpr int64_t kMaxImportLeaseMs = 86'400'000;

constexpr std::string_view kImportRunningError = "LOADING an import is in progress";
constexpr std::string_view kImportInterruptedError =
    "LOADING an import was interrupted; repeat it, or run capstan-admin import --finish";
constexpr std::string_view kImportStoppedError =
    "READONLY an import ended before its cut-over; repeat it, or run capstan-admin import --finish";
constexpr std::string_view kImportFollowingError = "READONLY an import has not cut over yet";
constexpr std::string_view kImportSupersededError = "ERR another process has taken over or discarded this import";
constexpr std::string_view kImportSwapError = "ERR SWAPDB is not available until the import has finished";

struct ImportMark {
  uint64_t importer = 0;
  ImportState state = ImportState::kLoading;
  bool online = false;       // clients are served in every state
  int64_t lease_end_ms = 0;  // from then on the importer counts as dead
  std::string source;
  std::string snapshot;  // where the importer keeps its download
};
using ImportMarks = std::vector<ImportMark>;

ImportMarks decode_marks(std::string_view bytes) {
  ImportMarks marks;
  for (Decoder in(bytes); in.remaining() > 0;) {
    marks.push_back({in.u64(), std::min(ImportState{in.u8()}, ImportState::kLoading), in.u8() != 0, in.signed_varint(),
                     std::string(in.bytes()), std::string(in.bytes())});
  }
  return marks;
}

// Includes pending changes. nullopt: the row has to be fetched.
std::optional<ImportMarks> read_marks(Evaluation& eval) try {
  const KeyRef key(kFeedDatabase, kImportMarksKey);
  if (!eval.strings().resident(key)) return std::nullopt;
  const StringRead stored = eval.strings().get(key);
  eval.lookups().take();  // no user's key
  return decode_marks(stored.value);
} catch (const lmdb_store::DamagedData&) {
  return ImportMarks{{.source = "an unknown source"}};
}

void write_marks(Evaluation& eval, const ImportMarks& marks) {
  std::string bytes;
  Encoder out(bytes);
  for (const ImportMark& mark : marks) {
    out.u64(mark.importer);
    out.u8(static_cast<uint8_t>(mark.state));
    out.u8(mark.online);
    out.signed_varint(mark.lease_end_ms);
    out.bytes(mark.source);
    out.bytes(mark.snapshot);
  }
  if (marks.empty()) {
    eval.effects().remove(kFeedDatabase, kImportMarksKey);
  } else {
    eval.strings().set(KeyRef(kFeedDatabase, kImportMarksKey), eval.keep(bytes));
  }
}

Outcome store_marks(Call& call, const ImportMarks& marks) {
  write_marks(call.eval(), marks);
  call.reply().ok();
  return Outcome::kDone;
}

ImportMarks::iterator find_mark(ImportMarks& marks, uint64_t importer) {
  return std::find_if(marks.begin(), marks.end(), [&](const ImportMark& mark) { return mark.importer == importer; });
}

// The commands of a script are checked one by one. FLUSHALL and a restore discard the import.
bool passes_marks(const CommandSpec& spec) {
  if (spec.is(kRunsDuringImport)) return true;
  if ((spec.flags & kChangeFeed) != 0) return (spec.flags & kWrite) != 0;
  if ((spec.flags & kScripting) != 0) return spec.is(kInvokesScript) || (spec.flags & kWrite) == 0;
  return (spec.flags & (kReadonly | kWrite)) == 0;
}

// Returns the error for a client, or nothing.
std::string_view client_refusal(const ImportMarks& marks, const CommandSpec& spec, int64_t now_ms) {
  std::string_view error;
  for (const ImportMark& mark : marks) {
    // Even an online import must not end up in a backup.
    if (mark.online && (spec.flags & kChangeFeed) == 0) continue;
    if (mark.state != ImportState::kStopped && mark.lease_end_ms <= now_ms) return kImportInterruptedError;
    if (mark.state == ImportState::kLoading) return kImportRunningError;
    if ((spec.flags & kWrite) != 0)
      error = mark.state == ImportState::kStopped ? kImportStoppedError : kImportFollowingError;
  }
  return error;
}

// A note's name is this prefix and the import's source. Its text is data_digest() at the cut-over.
constexpr std::string_view kImportNotePrefix = "import ";

std::string data_digest(const lmdb_store::Keyspace& keyspace) {
  uint64_t digest = 0;
  for (Database database = 0; database <= kFunctionDatabase; ++database) {
    if ((database >= kUserDatabases && database != kFunctionDatabase) || keyspace.slots().keys(database) == 0) continue;
    for (Slot slot = 0; slot < kSlots; ++slot) digest += keyspace.slots().at(database, slot).digest;
  }
  return std::to_string(digest);
}

// A plain copy is no cut-over. It ends while it is loading, and with its own lease.
Outcome end_import(Call& call, ImportMarks& marks, uint64_t importer) {
  std::optional<CutOverNotes> notes = CutOverNotes::load(call.eval());
  if (!notes) return Outcome::kFetch;
  for (const ImportMark& mark : marks) {
    if (mark.importer == importer && (mark.state != ImportState::kLoading || mark.lease_end_ms == 0))
      notes->set(std::string(kImportNotePrefix) + mark.source, data_digest(call.eval().keyspace()));
  }
  notes->save(call.eval());
  std::erase_if(marks, [importer](const ImportMark& mark) { return mark.importer == importer; });
  return store_marks(call, marks);
}

// Replies the sources of the imports after whose cut-over the shard's data has changed.
Outcome list_changed_imports(Call& call) {
  const std::optional<CutOverNotes> notes = CutOverNotes::load(call.eval());
  if (!notes) return Outcome::kFetch;
  const std::string digest = data_digest(call.eval().keyspace());
  std::vector<std::string_view> sources;
  for (const auto& [name, text] : notes->all()) {
    if (name.starts_with(kImportNotePrefix) && text != digest)
      sources.push_back(std::string_view(name).substr(kImportNotePrefix.size()));
  }
  call.reply().array(sources.size());
  for (const std::string_view source : sources) call.reply().bulk(source);
  return Outcome::kDone;
}

// START replaces all marks, or with MERGE and ONLINE those of an earlier attempt at the same import.
Outcome start_import(Call& call, ImportMarks& marks, ImportMark mark) {
  const bool alone = same_word(call.args[5], "alone");
  mark.online = same_word(call.args[6], "online");
  mark.source = call.args[7];
  mark.snapshot = call.args[8];
  if ((!alone && !same_word(call.args[5], "merge")) || (!mark.online && !same_word(call.args[6], "offline")) ||
      mark.source.empty() || std::max(mark.source.size(), mark.snapshot.size()) > kMaxMarkTextBytes)
    return reply_syntax_error(call);
  std::erase_if(marks, [&](const ImportMark& other) {
    return alone || other.source == mark.source || other.snapshot == mark.source;
  });
  if (marks.size() >= kMaxMarks) return reply_error(call, "ERR too many unfinished imports");
  std::optional<CutOverNotes> notes = CutOverNotes::load(call.eval());
  if (!notes) return Outcome::kFetch;
  alone ? notes->remove_with_prefix(kImportNotePrefix) : notes->set(std::string(kImportNotePrefix) + mark.source, "");
  notes->save(call.eval());
  marks.push_back(std::move(mark));
  return store_marks(call, marks);
}

// The marks get no lease, so they keep clients away whether or not their new owner lives. It needs one on every shard.
Outcome adopt_imports(Call& call, ImportMarks& marks, uint64_t importer) {
  if (marks.empty()) marks.push_back({.state = ImportState::kFollowing, .online = true, .source = "an unknown source"});
  for (ImportMark& mark : marks) {
    mark.importer = importer;
    mark.lease_end_ms = 0;
  }
  return store_marks(call, marks);
}

// `import --finish` has restored the TTLs, and has then found that the keys exceed maxmemory.
Outcome note_overfull(Call& call, ImportMarks& marks, uint64_t importer) {
  for (ImportMark& mark : marks) {
    if (mark.importer == importer && mark.source == rdb::kPromotedWithHeldTtls) mark.source = rdb::kPromotedOverLimit;
  }
  return store_marks(call, marks);
}

std::optional<int64_t> lease_end(const Call& call, size_t index) {
  const int64_t lease_ms = resp::parse_integer(call.args[index]).value_or(-1);
  if (lease_ms < 0 || lease_ms > kMaxImportLeaseMs) return std::nullopt;
  return lease_ms == 0 ? 0 : call.now_ms + lease_ms;
}

}  // namespace

bool has_import_marks(const lmdb_store::Keyspace& keyspace) {
  static const Slot slot = slot_of(kImportMarksKey);
  return keyspace.slots().keys(kFeedDatabase) != 0 && keyspace.slots().at(kFeedDatabase, slot).digest != 0;
}

bool is_snapshot_loading(std::string_view stored_marks) {
  const ImportMarks marks = decode_marks(stored_marks);
  return std::any_of(marks.begin(), marks.end(), [](const auto& mark) { return mark.state == ImportState::kLoading; });
}

std::vector<rdb::UnfinishedImport> stored_imports(std::string_view stored_marks, int64_t now_ms) {
  std::vector<rdb::UnfinishedImport> imports;
  for (const ImportMark& mark : decode_marks(stored_marks))
    imports.push_back({mark.source, mark.state, mark.lease_end_ms > now_ms, mark.online, mark.snapshot});
  return imports;
}

std::string_view import_refusal(Call& call) {
  const CommandSpec& spec = *call.spec;
  if (spec.is(kChangesImportMarks)) return {};
  if (call.importer == 0 && (!has_import_marks(call.eval()) || passes_marks(spec))) return {};
  ImportMarks marks = read_marks(call.eval()).value();
  if (call.importer != 0 && find_mark(marks, call.importer) == marks.end()) return kImportSupersededError;
  const std::string_view error = call.importer == 0 ? client_refusal(marks, spec, call.now_ms) : std::string_view();
  // An importer addresses keys by their database number, over many commands.
  const auto is_foreign = [&](const ImportMark& mark) { return mark.importer != call.importer || call.importer == 0; };
  return error.empty() && spec.is(kSwapsDatabases) && std::ranges::any_of(marks, is_foreign) ? kImportSwapError : error;
}

void note_import_result(const CommandSpec& spec, Call& call, size_t reply_start) {
  if (!rdb::has_failed(spec.name, call.reply().out().view().substr(reply_start))) return;
  ImportMarks marks = read_marks(call.eval()).value();
  const auto mark = find_mark(marks, call.importer);
  if (mark == marks.end() || mark->state >= ImportState::kStale) return;
  mark->state = ImportState::kStale;
  write_marks(call.eval(), marks);
}

bool remove_import_marks(Call& call) {
  if (call.importer != 0 || !has_import_marks(call.eval())) return false;
  call.eval().effects().remove(kFeedDatabase, kImportMarksKey);
  return true;
}

bool import_marks_are_resident(Evaluation& eval) { return read_marks(eval).has_value(); }

void add_stopped_imports(Evaluation& eval, std::span<const std::string_view> sources) {
  if (sources.empty()) return;
  ImportMarks marks = read_marks(eval).value();
  for (const std::string_view source : sources)
    marks.push_back({.state = ImportState::kStopped, .online = true, .source = std::string(source)});
  write_marks(eval, marks);
}

Outcome change_import_mark(Call& call) {
  if (!call.eval().log().agreed()) return reply_error(call, "ERR this command needs the level STRONG");
  const int64_t importer = resp::parse_integer(call.args[2]).value_or(0);
  if (importer <= 0) return reply_syntax_error(call);
  std::optional<ImportMarks> marks = read_marks(call.eval());
  if (!marks) return Outcome::kFetch;
  const auto is = [&](std::string_view action, size_t words) {
    return same_word(call.args[1], action) && call.args.size() == words;
  };
  if (is("adopt", 3)) return adopt_imports(call, *marks, static_cast<uint64_t>(importer));
  if (is("overfull", 3)) return note_overfull(call, *marks, static_cast<uint64_t>(importer));
  const auto state = is("start", 9) || is("state", 4) ? rdb::parse_import_state(call.args[3]) : std::nullopt;
  const auto end_ms = is("start", 9) || is("renew", 4) ? lease_end(call, is("renew", 4) ? 3 : 4) : std::nullopt;
  if (state && end_ms) return start_import(call, *marks, {static_cast<uint64_t>(importer), *state, false, *end_ms});
  if (is("start", 9) || (!state && !end_ms && !is("end", 3))) return reply_syntax_error(call);
  const auto mark = find_mark(*marks, static_cast<uint64_t>(importer));
  if (mark == marks->end()) return reply_error(call, kImportSupersededError);
  mark->state = state.value_or(mark->state);
  mark->lease_end_ms = end_ms.value_or(mark->lease_end_ms);
  return is("end", 3) ? end_import(call, *marks, mark->importer) : store_marks(call, *marks);
}

Outcome list_import_marks(Call& call) {
  if (call.args.size() > 1)
    return call.args.size() == 2 && same_word(call.args[1], "changed") ? list_changed_imports(call)
                                                                       : reply_syntax_error(call);
  const std::optional<ImportMarks> marks = read_marks(call.eval());
  if (!marks) return Outcome::kFetch;
  resp::Writer& reply = call.reply();
  reply.array(marks->size());
  for (const ImportMark& mark : *marks) {
    reply.array(5);
    reply.bulk(mark.source);
    reply.bulk(rdb::name_of(mark.state));
    reply.integer(mark.lease_end_ms > call.now_ms ? 1 : 0);
    reply.integer(mark.online ? 1 : 0);
    reply.bulk(mark.snapshot);
  }
  return Outcome::kDone;
}

}  // namespace capstan
