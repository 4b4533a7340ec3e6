#include "server/startup/redis_files.h"

#include <filesystem>
#include <optional>

#include "server/config/directives.h"
#include "server/node/membership/map_startup.h"
#include "server/process/log.h"

namespace capstan {
namespace {

bool is_on_disk(const std::string& path) {
  std::error_code ignored;
  return std::filesystem::exists(path, ignored);
}

std::optional<std::string> find_redis_file(const Settings& settings, std::string_view directive) {
  const std::string& name = settings.values.at(directive_number(*find_directive(directive)));
  const std::string path = settings.directory + "/" + name;
  return !name.empty() && is_on_disk(path) ? std::optional(path) : std::nullopt;
}

std::string import_command(const Settings& settings) {
  return "capstan-admin -p " + std::to_string(settings.main_port()) + (settings.port == 0 ? " --tls" : "") + " import ";
}

// An append-only file comes first, because a snapshot beside it is older.
std::optional<std::string> describe_redis_files(const Settings& settings) {
  for (const std::string_view directive : {"appenddirname", "appendfilename"}) {
    if (const std::optional<std::string> path = find_redis_file(settings, directive)) {
      return *path + " has data of Redis, which Capstan does not load. To import it, give Capstan another `dir`, " +
             "start Redis on this one, and run: " + import_command(settings) + "--from HOST:PORT";
    }
  }
  const std::optional<std::string> path = find_redis_file(settings, "dbfilename");
  if (!path) return std::nullopt;
  return *path + " has data of Redis, which Capstan does not load. To import it, rename it to " + *path +
         ".old, and once the server is up, run: " + import_command(settings) + *path + ".old";
}

}  // namespace

Result<> check_redis_files(const Settings& settings) {
  const std::optional<std::string> problem = describe_redis_files(settings);
  if (!problem) return {};
  if (!is_on_disk(shards_directory(settings))) return Error{ErrorCode::kInvalid, *problem};
  log_warning(*problem);
  return {};
}

}  // namespace capstan
