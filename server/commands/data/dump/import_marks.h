// The marks that `capstan-admin import` leaves on each shard until it has finished (docs/reference/migration.md,
// "Interrupted imports"). They keep clients away from incomplete data, and suspend eviction. The importer's own
// commands pass, because they carry its id in the option IMPORT of CONSISTENCY. Several imports can be merged into one
// target at the same time.
#pragma once

#include "formats/rdb/import_state.h"
#include "server/table/call.h"

namespace capstan {

inline constexpr std::string_view kImportMarksKey = "imports";  // in kFeedDatabase

// False if the shard certainly has no mark, and the command is not an importer's.
inline bool may_involve_import(const lmdb_store::Keyspace& keyspace, const Call& call) {
  return keyspace.slots().keys(kFeedDatabase) != 0 || call.importer != 0;
}

// In the applied state.
bool has_import_marks(const lmdb_store::Keyspace& keyspace);
inline bool has_import_marks(Evaluation& eval) { return has_import_marks(eval.keyspace()); }
// Whether the shard has only a part of an import's snapshot, by the value of kImportMarksKey.
bool is_snapshot_loading(std::string_view stored_marks);
std::vector<rdb::UnfinishedImport> stored_imports(std::string_view stored_marks, int64_t now_ms);
// Returns the error for a command that may not run, or else an empty string. Precondition: the evaluation reads missing
// rows at once.
std::string_view import_refusal(Call& call);
// For an importer's command in a transaction, whose reply begins at `reply_start`. If it has failed, the mark says so
// in the same record: later commands still take effect, and the importer may die before it reads the reply.
void note_import_result(const CommandSpec& spec, Call& call, size_t reply_start);
// For a command that discards all keys of the shard. A running importer is refused from then on. Returns whether
// there were marks.
bool remove_import_marks(Call& call);
// If this is false, the command has to return Outcome::kFetch before it adds marks.
bool import_marks_are_resident(Evaluation& eval);
// Adds marks that let clients and backups pass. They suspend eviction until `import --finish` removes them.
void add_stopped_imports(Evaluation& eval, std::span<const std::string_view> sources);

// RDB.IMPORT and RDB.IMPORTS.
Outcome change_import_mark(Call& call);
Outcome list_import_marks(Call& call);

}  // namespace capstan
