#include "tools/commands/backup/scratch_server.h"

#include <sys/stat.h>

#include <filesystem>
#include <system_error>

namespace capstan::tools {
namespace {

// The machine may also run a node, so the caches are small. The data are worthless after a crash.
std::vector<std::string> scratch_server_flags() {
  const std::pair<const char*, const char*> directives[] = {
      {"--cache-memory", "32mb"},        {"--dirty-memory", "32mb"},       {"--journal-limit", "128mb"},
      {"--journal-segment-size", "8mb"}, {"--appendfsync", "no"},          {"--disk-reserve", "0"},
      {"--proto-max-bulk-len", "512mb"}, {"--enable-debug-command", "yes"}};
  std::vector<std::string> flags;
  for (const auto& [name, value] : directives) flags.insert(flags.end(), {name, value});
  return flags;
}

}  // namespace

ScratchServer::Directory::Directory(std::string its_path) : path(std::move(its_path)) {
  std::filesystem::remove_all(path);  // a killed tool has left it
  if (mkdir(path.c_str(), 0700) != 0) throw std::system_error(errno, std::generic_category(), "cannot create " + path);
}

ScratchServer::Directory::~Directory() {
  std::error_code ignored;
  std::filesystem::remove_all(path, ignored);
}

ScratchServer::ScratchServer(FailoverConnection& cluster, std::string directory)
    : directory_(std::move(directory)), server_(directory_.path, scratch_server_flags()) {
  ServerConnection own(server_.options());
  own.call({"DEBUG", "SET-ACTIVE-EXPIRE", "0"});
  own.call({"CONFIG", "SET", "resolve", cluster.call_for_json({"CONFIG", "GET", "resolve"}).at(1).get<std::string>()});
}

}  // namespace capstan::tools
