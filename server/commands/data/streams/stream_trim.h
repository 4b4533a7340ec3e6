// The trimming that XADD and XTRIM share: its options, and which entries it removes.
#pragma once

#include "server/commands/data/streams/stream_arguments.h"

namespace capstan {

struct TrimOptions {
  std::optional<int64_t> max_length;
  std::optional<StreamId> min_id;
  bool approximate = false;
  std::optional<int64_t> limit;  // 0: none
  std::optional<References> references;

  bool trims() const { return max_length || min_id; }
};

enum class TrimWord : uint8_t { kRead, kOther, kRejected };

// Reads the option at args[i], and moves `i` to its last value. kOther: it is none of trimming. kRejected: the error is
// replied.
TrimWord parse_trim_option(Call& call, size_t& i, TrimOptions& options);
// False: the error is replied.
bool check_trim_options(Call& call, bool adds, const TrimOptions& options);

// ACKED may remove fewer.
uint64_t entries_to_trim(Stream& stream, const TrimOptions& options);

struct TrimResult {
  Outcome outcome = Outcome::kDone;  // as of StreamElements::commit_in_slices()
  uint64_t removed = 0;
};

// Also commits the stream's earlier changes, which may include one append().
TrimResult trim_and_commit(Call& call, Stream& stream, const TrimOptions& options);

}  // namespace capstan
