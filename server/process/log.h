// The server's log: one line per event. Thread safe; off the path of commands.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/result.h"

namespace capstan {

enum class LogLevel : uint8_t { kDebug, kVerbose, kNotice, kWarning, kNothing };
enum class LogFormat : uint8_t { kText, kJson };

struct SyslogOptions {
  bool enabled = false;
  std::string ident;
  std::string facility;  // "user", or "local0" to "local7"
};

// Before the first line: to a file (appended to), or to standard output if the path is empty. A file that is renamed or
// removed is created again for the next line. The system's log can get a copy of each line.
Result<> open_log(const std::string& path, LogFormat format = LogFormat::kText, const SyslogOptions& syslog = {});
void set_log_level(LogLevel level);

void set_log_hides_keys(bool hides);
// How a line names a key: quoted and shortened, or not at all.
std::string key_for_log(std::string_view key);

void log_verbose(std::string_view message);
void log_info(std::string_view message);
void log_warning(std::string_view message);
// Has the level of log_info(), but only kNothing hides it.
void log_audit(std::string_view message);

inline constexpr size_t kMaxCrashLineBytes = 1024;
// Writes a line of the crash report at any log level, without allocating or taking the log's lock. With a log file, the
// line also goes to stderr, because the disk may be full. Without one, it also goes to syslog if that is enabled,
// which may block. Only one thread may call it, and only after open_log().
void log_crash(std::string_view message);

}  // namespace capstan
