// Input: damage (u32 offset, then the bytes to put there), and entries (u8 type, then the payload). The entries are
// written with valid checksums, so they reach the replay. Recovery must fail cleanly or return a prefix of them.
#include "lmdb-store/testing/journal_testing.h"
#include "server/replication/raft/raft_journal.h"
#include "server/replication/writers/writer_recovery.h"
#include "server/testing/fuzz/targets.h"

namespace capstan::fuzz {
namespace {

void damage_journal(lmdb_store::TestNode& node, Decoder in) {
  const uint32_t at = in.u32();
  const std::vector<std::string> paths = node.files.paths();
  const uint64_t size = node.options.segment_bytes;
  if (!in.ok() || in.remaining() == 0) return;
  node.files.overwrite(paths[at / size % paths.size()], at % size, in.rest().substr(0, size - at % size));
}

bool replay_entries(const std::vector<lmdb_store::TestEntry>& entries) {
  RaftRecovery raft({0, 0, consensus::Configuration({{1, "n1"}})});
  WriterRecovery writers({}, {}, 64);
  for (const auto& [type, shard, position, payload] : entries) {
    if (is_raft_entry(type) && !raft.replay(type, position, payload)) return false;
    if (is_writers_entry(type) && !writers.replay(type, position, payload)) return false;
  }
  const consensus::Recovered recovered = raft.take();
  CHECK(recovered.committed <= recovered.log.last());
  return writers.end().ok();
}

bool run_journal(std::string_view input) {
  const std::vector<std::string_view> fields = split_fields(input);
  lmdb_store::TestNode node;
  CHECK(node.start().ok());
  Inputs written;
  for (const std::string_view entry : std::span(fields).subspan(1)) {
    if (entry.empty() || entry[0] == 0) continue;
    CHECK(node.put(written.emplace_back(entry.substr(1)), 0, static_cast<uint8_t>(entry[0])).ok());
    CHECK(node.journal().write().ok() && node.journal().sync().ok());
  }
  node.stop();
  damage_journal(node, Decoder(fields[0]));
  if (const Result<> recovered = node.recover(); !recovered) {
    CHECK(recovered.error().code == ErrorCode::kCorrupt && node.recover(lmdb_store::JournalDamage::kTruncate).ok());
  }
  const Inputs found = node.payloads();
  CHECK(found.size() <= written.size() && std::equal(found.begin(), found.end(), written.begin()));
  CHECK(node.recover().ok() && node.payloads() == found, "a second recovery finds the same");
  return replay_entries(node.recovered);
}

Inputs journal_samples() {
  using namespace std::string_literals;
  const std::string one = "\1\0\0\0\0\0\0\0"s;  // a term, a peer or a log
  const auto record = [](uint64_t number) { return encoded(Record{.dot = {LogId{1}, number}}); };
  const auto sized = [](const std::string& bytes) { return static_cast<char>(bytes.size()) + bytes; };
  const auto entry = [](uint8_t type, const std::string& payload) { return static_cast<char>(type) + payload; };
  const std::string raft =
      join_fields({entry(kHardStateEntry, one + one), entry(kLogBase, "\0\0"s), entry(kLogEntry, "\1\1\0"s + record(1)),
                   entry(kRepeatedEntry, "\2\1" + sized(consensus::Configuration({{2, "n2"}}).encode())),
                   entry(kCommitEntry, "\1")});
  const std::string writers = join_fields(
      {entry(kWriterEntry, one + '\0'), entry(kWriterBaseEntry, one + '\0'), entry(kWriterRecordEntry, one + record(1)),
       entry(kWriterPieceEntry, one + "\1" + sized(record(1))),
       entry(kWriterRecordsEntry, one + "\2" + sized(record(2))), entry(kWriterRecordEntry, one + record(3))});
  return {join_fields({"", raft}), join_fields({"", writers}), join_fields({"\x80\x10\0\0frame"s, raft, writers}),
          join_fields({"\x10\x20\0\0header"s, writers, entry(2, std::string(5000, 'x')), raft})};
}

}  // namespace

Target journal() { return {run_journal, journal_samples}; }

}  // namespace capstan::fuzz
