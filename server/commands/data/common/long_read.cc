#include "server/commands/data/common/long_read.h"

#include <memory>
#include <utility>

namespace capstan {
namespace {

// Less than a millisecond's work, also where memory is slow.
constexpr uint64_t kElementsPerTurn = 2000;
constexpr unsigned kMostBeginnings = 2;
constexpr size_t kMostReserved = size_t{64} << 20;

struct LongRead final : CommandState {
  std::unique_ptr<Lock> lock;
  resp::OutputBuffer reply;  // so far
  uint64_t digest = 0;       // of the key that it is about
  uint64_t done = 0;         // elements
  unsigned beginnings = 0;
  bool read_ahead = false;        // the read pool has been asked for the next piece
  ConflictResolver::Fixes fixes;  // for the elements so far; only the last piece makes a record
};

void write_elements(Call& call, const KeyRef& key, const ElementRun& run,
                    absl::FunctionRef<void(const Element&)> write) {
  uint64_t left = run.count;
  if (left == 0) return;
  call.eval().collections().walk(key, run.rank, run.backwards, [&](const Element& element) {
    write(element);
    return --left > 0;
  });
}

void move_reply(resp::OutputBuffer& reply, resp::OutputBuffer& out) {
  if (out.empty()) {
    out = std::move(reply);  // there may be much of it
  } else {
    out.append(reply.view());
  }
}

// True: the next piece has to wait for the read pool.
bool reads_piece_ahead(Call& call, const KeyRef& key, const ElementRun& run, LongRead& read) {
  if (std::exchange(read.read_ahead, false) || read.done >= run.count) return false;
  const uint64_t count = std::min(run.count - read.done, kElementsPerTurn);
  const uint64_t first = run.backwards ? run.rank + 1 - read.done - count : run.rank + read.done;
  return read.read_ahead = call.eval().collections().read_ahead(key, first, count);
}

// nullptr: somebody waits to write to the key.
LongRead* begun(Call& call, const KeyRef& key) {
  if (*call.state == nullptr) {
    std::unique_ptr<Lock> lock = call.eval().locks().try_lock(key, LockMode::kShared, call.eval().log().agreed());
    if (!lock) return nullptr;
    auto read = std::make_unique<LongRead>();
    read->lock = std::move(lock);
    *call.state = std::move(read);
  }
  return static_cast<LongRead*>(call.state->get());
}

}  // namespace

Outcome reply_elements(Call& call, const KeyRef& key, const ElementRun& run, absl::FunctionRef<void()> write_head,
                       absl::FunctionRef<void(const Element&)> write) {
  const bool begins = call.state == nullptr || *call.state == nullptr;
  if (call.state == nullptr || (begins && run.count <= kElementsPerTurn)) {
    write_head();
    write_elements(call, key, run, write);
    return Outcome::kDone;
  }
  LongRead* const read = begun(call, key);
  // The order of elements may change when a pending record is applied.
  if (read == nullptr || !call.eval().keys().is_applied(key)) return Outcome::kAgain;
  if (reads_piece_ahead(call, key, run, *read)) return Outcome::kFetch;
  resp::OutputBuffer& out = call.reply().out();
  const size_t before = out.size();
  const uint64_t digest = call.eval().keys().digest(key);
  if (read->beginnings == 0 || read->digest != digest) {
    ++read->beginnings;
    read->digest = digest;
    read->reply.clear();
    read->done = 0;
    read->fixes.clear();
    write_head();
  }
  const uint64_t left = run.count - read->done;
  const uint64_t count = read->beginnings > kMostBeginnings ? left : std::min(left, kElementsPerTurn);
  write_elements(call, key, {run.backwards ? run.rank - read->done : run.rank + read->done, count, run.backwards},
                 write);
  read->done += count;
  // Room for all at once: growing would copy what is there, again and again. The first ones may be far larger, though.
  if (count > 0 && read->done == count) {
    read->reply.reserve(std::min((out.size() - before) * (run.count / count + 1), kMostReserved));
  }
  read->reply.append(out.view().substr(before));
  out.truncate(before);
  call.eval().conflicts().restore_fixes(std::move(read->fixes));
  if (count < left && !call.reply().over_limit(read->reply.size())) {
    read->fixes = call.eval().conflicts().take_fixes();
    return Outcome::kAgain;
  }
  move_reply(read->reply, out);
  return Outcome::kDone;
}

}  // namespace capstan
