// capstan-inspect files: the journal segments and the LMDB tables.
#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <string>
#include <string_view>
#include <vector>

#include "lmdb-store/backend/lmdb_environment.h"
#include "lmdb-store/io/file.h"
#include "lmdb-store/journal/journal_format.h"
#include "lmdb-store/journal/journal_recovery.h"
#include "lmdb-store/journal/segment.h"
#include "lmdb-store/keyspace/stored_key.h"
#include "lmdb-store/rows/row_key.h"
#include "tools/inspect/inspect.h"

namespace capstan::inspect {
namespace {

using namespace lmdb_store;

// --- journals

struct SegmentSummary {
  uint64_t frames = 0;
  uint64_t entries = 0;
  uint64_t payload_bytes = 0;
  Position synced = 0;
  std::string end;  // where and how it ends
};

void print_entries(std::string_view entries, Position position, bool print, SegmentSummary& summary) {
  constexpr std::string_view kParts[] = {"", " first part", " middle part", " last part"};
  for (size_t at = 0; at + kEntryHeaderBytes <= entries.size();) {
    const EntryHeader header = load_entry_header(entries.data() + at);
    if (print) {
      fmt::print("    {}:{} type {} shard {} {} bytes{}\n", segment_of(position), offset_of(position) + at, header.type,
                 header.shard, header.bytes, kParts[static_cast<size_t>(header.part)]);
    }
    summary.entries += header.part == Part::kWhole || header.part == Part::kFirst;
    summary.payload_bytes += header.bytes;
    at += kEntryHeaderBytes + header.bytes;
  }
}

// Reads frames until there is none; says why there is none.
Result<SegmentSummary> read_segment(File& file, const SegmentHeader& header, bool print) {
  SegmentSummary summary;
  std::string frame(kMaxFrameBytes, '\0');
  for (uint64_t offset = kSegmentHeaderBytes;;) {
    Result<size_t> read = file.pread(frame.data(), frame.size(), offset);
    if (!read) return read.error();
    const Position position = position_of(header.segment, offset);
    const bool tagged = *read >= kFrameHeaderBytes &&  //
                        frame_tag(frame.data()) == segment_tag(header.identity, header.segment);
    if (!tagged) {
      summary.end = fmt::format("no frame at {}", offset);
      return summary;
    }
    const FrameHeader frame_header = peek_frame(frame.data());
    const uint64_t bytes = frame_header.frame_bytes();
    if (bytes > *read || !frame_is_intact({frame.data(), bytes}, header.identity, position)) {
      summary.end = fmt::format("DAMAGED frame at {}", offset);
      return summary;
    }
    ++summary.frames;
    summary.synced = std::max(summary.synced, frame_header.synced);
    print_entries({frame.data() + kFrameHeaderBytes, frame_header.entry_bytes}, position + kFrameHeaderBytes, print,
                  summary);
    offset += bytes;
    if (frame_header.ends_segment) {
      summary.end = fmt::format("full at {}", offset);
      return summary;
    }
  }
}

bool inspect_segment(FileSystem& files, const std::string& path, bool print) {
  Result<std::unique_ptr<File>> file = files.open(path, FileSystem::Open::kExisting);
  if (!file) return report(path, file.error());
  std::string bytes(kSegmentHeaderBytes, '\0');
  Result<size_t> read = (*file)->pread(bytes.data(), bytes.size(), 0);
  if (!read) return report(path, read.error());
  const auto header = *read == bytes.size() ? decode_segment_header(bytes) : std::nullopt;
  if (!header) {
    fmt::print("  {}: DAMAGED header\n", path);
    return false;
  }
  Result<SegmentSummary> summary = read_segment(**file, *header, print);
  if (!summary) return report(path, summary.error());
  const Position synced = std::max(header->synced, summary->synced);
  fmt::print("  segment {} of journal {:016x} (from segment {}): {} frames, {} entries, {}; {}; synced up to {}:{}\n",
             header->segment, header->identity, header->start, summary->frames, summary->entries,
             megabytes(summary->payload_bytes), summary->end, segment_of(synced), offset_of(synced));
  return summary->end.find("DAMAGED") == std::string::npos;
}

bool inspect_journals(FileSystem& files, const Arguments& arguments) {
  const std::string parent = journal_directory(arguments.directory);
  Result<std::vector<std::string>> workers = files.list(parent);
  if (!workers) return report(parent, workers.error());
  bool sound = true;
  for (const std::string& worker : *workers) {
    const std::string directory = parent + '/' + worker;
    Result<std::vector<std::string>> names = files.list(directory);
    if (!names) {
      sound = report(directory, names.error());
      continue;
    }
    const auto spares = std::count_if(names->begin(), names->end(),
                                      [](const std::string& name) { return spare_number(name).has_value(); });
    fmt::print("journal of worker {}: {} files, {} of them spare\n", worker, names->size(), spares);
    for (const std::string& name : *names) {
      if (segment_number(name)) sound = inspect_segment(files, directory + '/' + name, arguments.journal) && sound;
    }
  }
  return sound;
}

// --- environments

bool print_rows(ReadView& view) {
  bool sound = true;
  const auto cursor = view.cursor(Table::kKeys);
  for (bool more = cursor->seek(""); more; more = cursor->next()) {
    Result<StoredRow> row = decode_row(cursor->key(), cursor->value());
    if (!row) {
      sound = report("  " + quote_bytes(cursor->key()), row.error());
      continue;
    }
    fmt::print("  database {} slot {} {} {} bytes\n", sort_key_database(row->word), sort_key_slot(row->word),
               quote_bytes(row->id), row->payload.size());
  }
  return sound;
}

bool inspect_environment(const std::string& shard, const std::string& path, bool rows) {
  auto environment = LmdbEnvironment::open(path, {.read_only = true});
  if (!environment) return report("shard " + shard, environment.error());
  Result<StoreStatistics> statistics = (*environment)->statistics();
  if (!statistics) return report("shard " + shard, statistics.error());
  fmt::print("shard {}: {} in the file, {} in use\n", shard, megabytes(statistics->file_bytes),
             megabytes(statistics->used_bytes));
  for (unsigned i = 0; i < kTables; ++i) {
    const TableStatistics& table = statistics->tables[i];
    const uint64_t pages = table.branch_pages + table.leaf_pages + table.overflow_pages;
    fmt::print("  {:8} {} entries, {}, depth {}\n", kTableNames[i], table.entries,
               megabytes(pages * statistics->page_bytes), table.depth);
  }
  Result<std::unique_ptr<ReadView>> view = (*environment)->read();
  if (!view) return report("shard " + shard, view.error());
  Result<StoredState> state = read_state(**view);
  if (!state) return report("shard " + shard, state.error());
  fmt::print("  applied{}; everything below {}:{} of the journals\n", clock_text(state->applied),
             segment_of(state->position), offset_of(state->position));
  fmt::print(
      "  log R {:016x}, {}\n", state->agreed.id.value,
      state->agreed.tail_may_be_lost ? "its tail may be lost if the system crashes" : "nothing of it can be lost");
  return !rows || print_rows(**view);
}

}  // namespace

bool show_files(const Arguments& arguments) {
  bool sound = inspect_journals(posix_file_system(), arguments);
  for (const ShardId shard : arguments.shards) {
    sound &= inspect_environment(std::to_string(shard), arguments.shard_directory(shard), arguments.rows);
  }
  return sound;
}

}  // namespace capstan::inspect
