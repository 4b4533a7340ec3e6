#include "server/process/log.h"

#include <absl/strings/escaping.h>
#include <fcntl.h>
#include <spdlog/pattern_formatter.h>
#include <spdlog/sinks/base_sink.h>
#include <spdlog/sinks/stdout_sinks.h>
#include <spdlog/sinks/syslog_sink.h>
#include <spdlog/spdlog.h>
#include <syslog.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <nlohmann/json.hpp>

namespace capstan {
namespace {

std::atomic<bool> log_hides_keys = false;

void write_log_line(int descriptor, const spdlog::memory_buf_t& line) {
  [[maybe_unused]] const ssize_t written = ::write(descriptor, line.data(), line.size());  // the disk may be full
}

// Opens the path for every line, so rotation needs no signal. If that fails, the line goes to the previous file.
class ReopeningSink final : public spdlog::sinks::base_sink<std::mutex> {
 public:
  explicit ReopeningSink(std::string path) : path_(std::move(path)) {}
  ~ReopeningSink() override {
    if (descriptor_ >= 0) ::close(descriptor_);
  }

  bool reopen() {
    const int opened = open_path();
    if (opened < 0) return false;
    if (const int previous = descriptor_.exchange(opened); previous >= 0) ::close(previous);
    return true;
  }

  // Other threads may be logging meanwhile.
  void write_without_lock(const spdlog::memory_buf_t& line) const {
    const int opened = open_path();
    write_log_line(opened >= 0 ? opened : descriptor_.load(), line);
    if (opened >= 0) ::close(opened);
  }

 private:
  int open_path() const { return ::open(path_.c_str(), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0666); }
  void sink_it_(const spdlog::details::log_msg& message) override {
    spdlog::memory_buf_t line;
    formatter_->format(message, line);
    reopen();
    write_log_line(descriptor_, line);
  }
  void flush_() override {}

  const std::string path_;
  std::atomic<int> descriptor_ = -1;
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

// `json_message` is the pattern that makes a JSON string of the message.
std::unique_ptr<spdlog::formatter> make_formatter(LogFormat format, const std::string& json_message) {
  if (format == LogFormat::kText) return std::make_unique<spdlog::pattern_formatter>("%Y-%m-%d %H:%M:%S.%e %P %l: %v");
  auto formatter = std::make_unique<spdlog::pattern_formatter>(spdlog::pattern_time_type::utc);
  formatter->add_flag<JsonMessage>('*').set_pattern(
      R"({"timestamp":"%Y-%m-%dT%H:%M:%S.%eZ","level":"%l","pid":%P,"message":)" + json_message + "}");
  return formatter;
}

// Syslog adds the time, the process and the level itself, so a text line is only the message.
spdlog::sink_ptr make_syslog_sink(const SyslogOptions& options, LogFormat format) {
  constexpr int kLocalFacilities[] = {LOG_LOCAL0, LOG_LOCAL1, LOG_LOCAL2, LOG_LOCAL3,
                                      LOG_LOCAL4, LOG_LOCAL5, LOG_LOCAL6, LOG_LOCAL7};
  const int facility = options.facility == "user" ? LOG_USER : kLocalFacilities[options.facility.back() - '0'];
  return std::make_shared<spdlog::sinks::syslog_sink_mt>(options.ident, LOG_PID, facility, format == LogFormat::kJson);
}

// All that log_crash() needs, allocated beforehand.
struct CrashLog {
  std::shared_ptr<ReopeningSink> file;  // nullptr: standard output
  std::unique_ptr<spdlog::formatter> formatter;
  spdlog::memory_buf_t line;
  bool to_syslog = false;
};
CrashLog* crash_log = nullptr;  // never destroyed, because the process may crash while it exits

void prepare_crash_log(std::shared_ptr<ReopeningSink> file, LogFormat format, bool has_syslog) {
  if (crash_log == nullptr) crash_log = new CrashLog;
  crash_log->to_syslog = has_syslog && !file;
  crash_log->file = std::move(file);
  crash_log->formatter = make_formatter(format, R"("%v")");
  crash_log->line.reserve(2 * kMaxCrashLineBytes);
  ::tzset();
}

// Replaces the characters that JSON would have to escape or validate.
char plain_character(char character) {
  if (character == '"') return '\'';
  return character >= ' ' && character <= '~' && character != '\\' ? character : '?';
}

}  // namespace

Result<> open_log(const std::string& path, LogFormat format, const SyslogOptions& syslog) {
  spdlog::sink_ptr sink = std::make_shared<spdlog::sinks::stdout_sink_mt>();
  const auto file = path.empty() ? nullptr : std::make_shared<ReopeningSink>(path);
  if (file) {
    spdlog::details::os::create_dir(spdlog::details::os::dir_name(path));
    if (!file->reopen()) return system_error(errno, "cannot open the log file " + path);
    sink = file;
  }
  spdlog::set_default_logger(std::make_shared<spdlog::logger>("capstan", std::move(sink)));
  if (syslog.enabled) spdlog::default_logger()->sinks().push_back(make_syslog_sink(syslog, format));
  spdlog::set_formatter(make_formatter(format, "%*"));
  prepare_crash_log(file, format, syslog.enabled);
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

void set_log_hides_keys(bool hides) { log_hides_keys = hides; }

std::string key_for_log(std::string_view key) {
  constexpr size_t kMaxKeyBytes = 200;
  return log_hides_keys ? "(redacted)" : '"' + absl::CHexEscape(std::string(key.substr(0, kMaxKeyBytes))) + '"';
}

void log_verbose(std::string_view message) { spdlog::debug("{}", message); }
void log_info(std::string_view message) { spdlog::info("{}", message); }
void log_warning(std::string_view message) { spdlog::warn("{}", message); }

void log_audit(std::string_view message) {
  if (!spdlog::should_log(spdlog::level::warn)) return;
  const std::string line = "audit: " + std::string(message);
  for (const spdlog::sink_ptr& sink : spdlog::default_logger()->sinks())
    sink->log(spdlog::details::log_msg("", spdlog::level::info, line));
}

void log_crash(std::string_view message) {
  std::array<char, kMaxCrashLineBytes> plain{};
  message = message.substr(0, plain.size());
  std::ranges::transform(message, plain.begin(), plain_character);
  spdlog::memory_buf_t& line = crash_log->line;
  line.clear();
  crash_log->formatter->format({"", spdlog::level::critical, {plain.data(), message.size()}}, line);
  if (crash_log->file) crash_log->file->write_without_lock(line);
  write_log_line(crash_log->file ? STDERR_FILENO : STDOUT_FILENO, line);
  if (crash_log->to_syslog) ::syslog(LOG_CRIT, "%.*s", static_cast<int>(message.size()), plain.data());
}

}  // namespace capstan
