#include "server/client/command_stats.h"

#include "base/clock.h"
#include "formats/protocol/error_table.h"

namespace capstan {
namespace {

// Codes come from replies, which may repeat what a client sent.
constexpr size_t kMaxErrorCodes = 128;

}  // namespace

CommandStats::CommandStats(size_t commands, Figures& figures)
    : figures_(figures), by_command_(commands), operations_(commands) {}

void CommandStats::set_thresholds(int64_t slow_us, int64_t latency_ms) {
  constexpr int64_t kMaxMicroseconds = INT64_MAX / 1000;
  slow_log_ns_ = slow_us < 0 || slow_us > kMaxMicroseconds ? INT64_MAX : slow_us * 1000;
  latency_ns_ = latency_ms == 0 ? INT64_MAX : std::min(latency_ms, kMaxMicroseconds / 1000) * 1'000'000;
  lowest_threshold_ns_ = std::min(slow_log_ns_, latency_ns_);
}

void CommandStats::set_size_thresholds(int64_t request, int64_t reply) {
  large_request_ = request < 0 ? SIZE_MAX : static_cast<size_t>(request);
  large_reply_ = reply < 0 ? SIZE_MAX : static_cast<size_t>(reply);
}

void CommandStats::count_error(std::string_view reply) {
  ++figures_["total_error_replies"];
  const std::string_view code = reply.substr(1, std::min(reply.find_first_of(" \r"), reply.size()) - 1);
  if (classify_reply(reply).reason == ErrorClass::Reason::kOverload) last_overload_ms_ = monotonic_ms();
  const auto known = errors_.find(code);
  if (known != errors_.end()) {
    ++known->second;
  } else if (errors_.size() < kMaxErrorCodes) {
    errors_.emplace(code, 1);
  }
}

void CommandStats::sample_rates(int64_t now_ms) {
  rates_.sample(now_ms, figures_["total_commands_processed"], figures_["total_net_input_bytes"],
                figures_["total_net_output_bytes"]);
}

void CommandStats::reset() {
  std::ranges::fill(by_command_, CommandCounters());
  errors_.clear();
  rates_ = RateMeter();
}

}  // namespace capstan
