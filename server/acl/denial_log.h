// The node's ACL LOG. Any thread; only refused requests take its mutex.
#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

namespace capstan::acl {

class DenialLog {
 public:
  struct Entry {
    std::string_view reason;  // these two are literals
    std::string_view context;
    std::string object;
    std::string username;
    std::string client_info;
    int64_t time_ms = 0;  // monotonic
    int64_t count = 1;
    int64_t updated_ms = 0;  // of the wall clock
    // add() sets these two.
    int64_t created_ms = 0;
    uint64_t id = 0;
  };

  // A repetition within a minute replaces its earlier entry and adds to its count. Long names are cut off.
  void add(Entry entry, size_t max_entries);
  std::vector<Entry> newest(size_t count) const;
  void clear();
  // How often a request was refused for this reason, whether or not its entry is kept.
  uint64_t total(std::string_view reason) const;
  void reset_totals();

 private:
  mutable std::mutex mutex_;
  std::list<Entry> entries_;  // newest first
  uint64_t next_id_ = 0;
  std::map<std::string_view, uint64_t> totals_;
};

}  // namespace capstan::acl
