#include "server/process/log.h"

#include <fcntl.h>
#include <spdlog/pattern_formatter.h>
#include <spdlog/sinks/base_sink.h>
#include <spdlog/sinks/stdout_sinks.h>
#include <spdlog/spdlog.h>
#include <unistd.h>

#include <cerrno>
#include <nlohmann/json.hpp>

namespace capstan {
namespace {

// Opens the path for every line, so rotation needs no signal. If that fails, the line goes to the previous file.
class ReopeningSink final : public spdlog::sinks::base_sink<std::mutex> {
 public:
  explicit ReopeningSink(std::string path) : path_(std::move(path)) {}
  ~ReopeningSink() override {
    if (descriptor_ >= 0) ::close(descriptor_);
  }

  bool reopen() {
    const int opened = ::open(path_.c_str(), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0666);
    if (opened < 0) return false;
    if (descriptor_ >= 0) ::close(descriptor_);
    descriptor_ = opened;
    return true;
  }

 private:
  void sink_it_(const spdlog::details::log_msg& message) override {
    spdlog::memory_buf_t line;
    formatter_->format(message, line);
    reopen();
    [[maybe_unused]] const ssize_t written = ::write(descriptor_, line.data(), line.size());  // the disk may be full
  }
  void flush_() override {}

  const std::string path_;
  int descriptor_ = -1;
};

// The message as a JSON string. Bytes that are not UTF-8 become U+FFFD.
class JsonMessage final : public spdlog::custom_flag_formatter {
 public:
  void format(const spdlog::details::log_msg& message, const std::tm&, spdlog::memory_buf_t& out) override {
    const nlohmann::json text = std::string(message.payload.data(), message.payload.size());
    out.append(text.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace));
  }
  std::unique_ptr<custom_flag_formatter> clone() const override { return std::make_unique<JsonMessage>(); }
};

std::unique_ptr<spdlog::formatter> make_formatter(LogFormat format) {
  if (format == LogFormat::kText) return std::make_unique<spdlog::pattern_formatter>("%Y-%m-%d %H:%M:%S.%e %P %l: %v");
  auto formatter = std::make_unique<spdlog::pattern_formatter>(spdlog::pattern_time_type::utc);
  formatter->add_flag<JsonMessage>('*').set_pattern(
      R"({"timestamp":"%Y-%m-%dT%H:%M:%S.%eZ","level":"%l","pid":%P,"message":%*})");
  return formatter;
}

}  // namespace

Result<> open_log(const std::string& path, LogFormat format) {
  spdlog::sink_ptr sink = std::make_shared<spdlog::sinks::stdout_sink_mt>();
  if (!path.empty()) {
    const auto file = std::make_shared<ReopeningSink>(path);
    spdlog::details::os::create_dir(spdlog::details::os::dir_name(path));
    if (!file->reopen()) return system_error(errno, "cannot open the log file " + path);
    sink = file;
  }
  spdlog::set_default_logger(std::make_shared<spdlog::logger>("capstan", std::move(sink)));
  spdlog::set_formatter(make_formatter(format));
  spdlog::flush_on(spdlog::level::debug);
  return {};
}

// notice is what Redis calls the level of ordinary events.
void set_log_level(LogLevel level) {
  switch (level) {
    case LogLevel::kDebug:
    case LogLevel::kVerbose:
      return spdlog::set_level(spdlog::level::debug);
    case LogLevel::kNotice:
      return spdlog::set_level(spdlog::level::info);
    case LogLevel::kWarning:
      return spdlog::set_level(spdlog::level::warn);
    case LogLevel::kNothing:
      return spdlog::set_level(spdlog::level::off);
  }
}

void log_verbose(std::string_view message) { spdlog::debug("{}", message); }
void log_info(std::string_view message) { spdlog::info("{}", message); }
void log_warning(std::string_view message) { spdlog::warn("{}", message); }

void log_audit(std::string_view message) {
  if (!spdlog::should_log(spdlog::level::warn)) return;
  const std::string line = "audit: " + std::string(message);
  spdlog::default_logger()->sinks().front()->log(spdlog::details::log_msg("", spdlog::level::info, line));
}

}  // namespace capstan
