#include "server/client/client_mistakes.h"

#include <absl/strings/ascii.h>
#include <absl/strings/escaping.h>

#include "base/clock.h"
#include "server/process/log.h"
#include "server/table/command.h"
#include "server/table/command_info.h"

namespace capstan {
namespace {

constexpr int64_t kMistakeKeptMs = 3'600'000;

bool is_log_line_due(std::atomic<int64_t>& next_ms) {
  constexpr int64_t kIntervalMs = 60'000;
  const int64_t now_ms = monotonic_ms();
  int64_t due_ms = next_ms;
  return now_ms >= due_ms && next_ms.compare_exchange_strong(due_ms, now_ms + kIntervalMs);
}

bool has_mistake_expired(const std::pair<const std::string, int64_t>& entry) { return entry.second < monotonic_ms(); }

}  // namespace

void ClientMistakes::note_misplaced_level(const CommandSpec& spec, const std::string& address) {
  misplaced_in_ = &spec;
  if (is_log_line_due(next_level_line_ms_))
    log_warning("client " + address + ": " + misplaced_level() + ". " + std::string(kMisplacedLevelRemedy));
}

std::string ClientMistakes::misplaced_level() const {
  const CommandSpec* const spec = misplaced_in_;
  if (spec == nullptr || monotonic_ms() > next_level_line_ms_ + kMistakeKeptMs) return {};
  return absl::AsciiStrToUpper(command_full_name(*spec)) +
         " ended with CONSISTENCY and a level, and took these words as data";
}

// Keys are not named, because they may be secret: Django creates a session with SET NX.
void ClientMistakes::note_weak_use(std::string_view source, std::string_view name, bool blocks) {
  constexpr size_t kMaxUses = 16;
  constexpr size_t kMaxNameBytes = 64;
  const size_t hash = std::hash<std::string_view>()(name) + 2 * source.size() + (blocks ? 1 : 0);
  if (!is_log_line_due(next_weak_use_ms_[hash % next_weak_use_ms_.size()])) return;
  const std::string use =
      "the " + std::string(source) + " \"" + absl::CHexEscape(std::string(name.substr(0, kMaxNameBytes))) +
      (blocks ? "\" makes blocking commands weak, so they are refused"
              : "\" seems to make locks weak, so two clients can hold one (a cache's add looks the same)");
  const std::scoped_lock lock(mutex_);
  std::erase_if(weak_uses_, has_mistake_expired);
  if (weak_uses_.size() == kMaxUses && !weak_uses_.contains(use)) return;
  if (weak_uses_.insert_or_assign(use, monotonic_ms() + kMistakeKeptMs).second)
    log_warning(use + ". " + std::string(kWeakUseRemedy));
}

std::map<std::string, int64_t> ClientMistakes::weak_uses() {
  const std::scoped_lock lock(mutex_);
  std::erase_if(weak_uses_, has_mistake_expired);
  return weak_uses_;
}

void ClientMistakes::note_failed_handshake(const std::string& address, const std::string& reason) {
  const std::string line = "the TLS handshake with " + address + " failed: " + reason + " (" +
                           std::to_string(++failed_handshakes_) + " so far)";
  is_log_line_due(next_handshake_line_ms_) ? log_warning(line) : log_verbose(line);
}

}  // namespace capstan
