#include "server/process/machine_memory.h"

#include <sched.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <fstream>
#include <iterator>
#include <sstream>
#include <vector>

namespace capstan {
namespace {

std::string file_text(const std::string& path) {
  std::ifstream file(path);
  return {std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
}

void lower_to(std::optional<uint64_t>& limit, const std::string& text) {
  uint64_t bytes = 0;
  // "max", or no such file: no limit.
  if (std::from_chars(text.data(), text.data() + text.size(), bytes).ec != std::errc()) return;
  limit = limit ? std::min(*limit, bytes) : bytes;
}

// Version 1 reports the lowest limit of a group and its parents, also of those that a container cannot see.
std::string inherited_limit(const std::string& statistics) {
  std::istringstream words(statistics);
  for (std::string name, value; words >> name >> value;) {
    if (name == "hierarchical_memory_limit") return value;
  }
  return "";
}

// The directories of a group and of all above it, from the hierarchy's root.
std::vector<std::string> path_upwards(const std::string& root, std::string_view group) {
  std::vector<std::string> paths = {root};
  for (size_t at = 1; at < group.size();) {
    const size_t end = std::min(group.find('/', at), group.size());
    paths.push_back(paths.back() + "/" + std::string(group.substr(at, end - at)));
    at = end + 1;
  }
  return paths;
}

// Lines are "<number>:<controllers>:<path>"; in version 2 the number is 0 and there are no controllers (cgroups(7)).
std::vector<std::string> cgroup_directories(const std::string& root, std::string_view groups,
                                            const std::string& controller) {
  std::vector<std::string> directories;
  std::istringstream lines{std::string(groups)};
  for (std::string line; std::getline(lines, line);) {
    const size_t first = line.find(':');
    const size_t second = first == line.npos ? line.npos : line.find(':', first + 1);
    if (second == line.npos) continue;
    const std::string controllers = line.substr(first + 1, second - first - 1);
    if (!controllers.empty() && ("," + controllers + ",").find("," + controller + ",") == line.npos) continue;
    const auto paths = path_upwards(controllers.empty() ? root : root + "/" + controller, line.substr(second + 1));
    directories.insert(directories.end(), paths.begin(), paths.end());
  }
  return directories;
}

}  // namespace

uint64_t physical_memory_bytes() {
  return static_cast<uint64_t>(sysconf(_SC_PHYS_PAGES)) * static_cast<uint64_t>(sysconf(_SC_PAGESIZE));
}

std::optional<uint64_t> cgroup_limit_bytes(const std::string& root, std::string_view groups) {
  std::optional<uint64_t> limit;
  for (const std::string& directory : cgroup_directories(root, groups, "memory")) {
    lower_to(limit, file_text(directory + "/memory.max"));
    lower_to(limit, file_text(directory + "/memory.high"));
    lower_to(limit, file_text(directory + "/memory.limit_in_bytes"));
    lower_to(limit, inherited_limit(file_text(directory + "/memory.stat")));
  }
  return limit;
}

std::optional<uint64_t> cgroup_limit_cores(const std::string& root, std::string_view groups) {
  std::optional<uint64_t> limit;
  for (const std::string& directory : cgroup_directories(root, groups, "cpu")) {
    // Version 2 has both numbers in the first file. No quota is "max" there, and -1 in version 1.
    std::istringstream numbers(file_text(directory + "/cpu.max") + file_text(directory + "/cpu.cfs_quota_us") +
                               file_text(directory + "/cpu.cfs_period_us"));
    int64_t quota = 0;
    int64_t period = 0;
    if (!(numbers >> quota >> period) || quota <= 0 || period <= 0) continue;
    limit = std::min(limit.value_or(UINT64_MAX), static_cast<uint64_t>((quota - 1) / period + 1));
  }
  return limit;
}

unsigned available_cores() {
  cpu_set_t allowed;
  const bool known = sched_getaffinity(0, sizeof allowed, &allowed) == 0;
  const auto cores = static_cast<uint64_t>(known ? CPU_COUNT(&allowed) : std::max(sysconf(_SC_NPROCESSORS_ONLN), 1L));
  const std::optional<uint64_t> quota = cgroup_limit_cores("/sys/fs/cgroup", file_text("/proc/self/cgroup"));
  return static_cast<unsigned>(std::min(cores, quota.value_or(cores)));
}

uint64_t available_memory_bytes() {
  const uint64_t physical = physical_memory_bytes();
  return std::min(physical, cgroup_limit_bytes("/sys/fs/cgroup", file_text("/proc/self/cgroup")).value_or(physical));
}

}  // namespace capstan
