// capstan-inspect verify: reads every journal frame and every entry of every data file.
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "base/clock.h"
#include "base/progress_pacer.h"
#include "lmdb-store/keyspace/flush.h"
#include "lmdb-store/keyspace/scrubber.h"
#include "server/process/data_directory.h"
#include "tools/inspect/inspect.h"

namespace capstan::inspect {
namespace {

using lmdb_store::Scrubber;

class Verifier {
 public:
  void check_manifest(const std::string& directory);
  void check_journals(const std::string& directory);
  void check_environment(const std::string& directory, Scrubber::Depth depth, lmdb_store::Position flushed = 0);
  lmdb_store::Position recorded_flush(ShardId shard) { return manifest_.flushed[shard]; }
  bool print_verdict() const;

 private:
  void begin(std::string path);
  void advance(uint64_t bytes);
  void problem(const std::string& text);

  Manifest manifest_;
  std::string path_;
  uint64_t file_bytes_ = 0;  // 0: unknown
  uint64_t verified_bytes_ = 0;
  uint64_t total_bytes_ = 0;
  uint64_t problems_ = 0;
  int64_t progress_at_ms_ = 0;
  ProgressPacer pacer_;
};

void Verifier::begin(std::string path) {
  path_ = std::move(path);
  file_bytes_ = verified_bytes_ = 0;
  pacer_ = {};
  progress_at_ms_ = monotonic_ms();
  std::fflush(stdout);
  fmt::print(stderr, "verifying {}\n", path_);
}

void Verifier::advance(uint64_t bytes) {
  verified_bytes_ += bytes;
  total_bytes_ += bytes;
  if (monotonic_ms() - progress_at_ms_ < 1000) return;
  progress_at_ms_ = monotonic_ms();
  const std::string line = megabytes(verified_bytes_) + (file_bytes_ ? " of at most " + megabytes(file_bytes_) : "");
  if (isatty(STDERR_FILENO) != 0 || pacer_.is_due(line, progress_at_ms_)) fmt::print(stderr, "  {}\n", line);
}

void Verifier::problem(const std::string& text) {
  ++problems_;
  fmt::print("{}{}\n", text.starts_with(path_) ? "" : path_ + ": ", text);
}

// A running server may remove a segment just after its marker was listed, so a file must be missing twice.
void Verifier::check_manifest(const std::string& directory) {
  begin(directory + "/manifest");
  const Result<Manifest> first = Manifest::read(directory), second = Manifest::read(directory);
  if (!first || !second) return problem((first ? second : first).error().message);
  manifest_ = *second;
  for (const std::string& name : second->missing) {
    if (std::count(first->missing.begin(), first->missing.end(), name) > 0) problem(name + " is missing or empty");
  }
}

// A running server may write or recycle a segment while it is read. Only real damage gives the same error twice.
void Verifier::check_journals(const std::string& directory) {
  begin(lmdb_store::journal_directory(directory));
  std::string last_error;
  for (int attempt = 0; attempt < 3; ++attempt) {
    const Result<> read = read_journals(directory, [this](const lmdb_store::JournalEntry& entry) {
      advance(entry.payload.size());
      return Result<>();
    });
    if (read) return;
    if (std::exchange(last_error, read.error().message) == read.error().message) return problem(last_error);
  }
  fmt::print("{}: not fully verified, because a server is writing it\n", path_);
}

void Verifier::check_environment(const std::string& directory, Scrubber::Depth depth,
                                 lmdb_store::Position flushed) try {
  constexpr uint64_t kStepBytes = 4 << 20;
  begin(directory + lmdb_store::kDataFile);
  const auto opened = lmdb_store::LmdbEnvironment::open(directory, {.read_only = true});
  if (!opened) return problem(opened.error().message);
  lmdb_store::LmdbEnvironment& environment = **opened;
  if (environment.damaged()) problem("its list of free pages is damaged, or damage has stopped the server");
  if (!environment.has_checksums()) fmt::print("{}: format 2 has no checksums; only its structure is checked\n", path_);
  file_bytes_ = environment.size_bytes();
  for (Scrubber scrubber(environment, depth, [this](const std::string& text) { problem(text); }); !scrubber.done();) {
    const Result<uint64_t> bytes = scrubber.step(kStepBytes);
    if (!bytes) return problem(bytes.error().message);
    advance(*bytes);
  }
  const auto view = environment.read();
  const Result<lmdb_store::StoredState> state = view ? lmdb_store::read_state(**view) : view.error();
  if (!state) return problem(state.error().message);
  if (state->position < flushed) problem("it is older than the rest of the directory");
  if (!state->lost.empty()) problem(fmt::format("keys or key ranges lost to earlier damage: {}", state->lost.size()));
} catch (const lmdb_store::DamagedData& damage) {
  problem(damage.what());
}

bool Verifier::print_verdict() const {
  if (problems_ == 0) {
    fmt::print("OK: {} verified\n", megabytes(total_bytes_));
  } else {
    fmt::print("DAMAGED: {} problem{}; see docs/guide/recovery.md\n", problems_, problems_ == 1 ? "" : "s");
  }
  return problems_ == 0;
}

}  // namespace

bool verify(const Arguments& arguments) {
  Verifier verifier;
  verifier.check_manifest(arguments.directory);
  verifier.check_journals(arguments.directory);
  for (const ShardId shard : arguments.shards) {
    verifier.check_environment(arguments.shard_directory(shard), Scrubber::Depth::kKeys,
                               verifier.recorded_flush(shard));
    const std::string hints = arguments.shard_directory(shard) + "/hints";
    if (lmdb_store::posix_file_system().list(hints)) verifier.check_environment(hints, Scrubber::Depth::kEntries);
  }
  return verifier.print_verdict();
}

}  // namespace capstan::inspect
