// The node's ACL LOG. Any thread; only refused requests take its mutex.
#pragma once

#include <cstdint>
#include <list>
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
  };

  // A repetition within a minute replaces its earlier entry and adds to its count. Long names are cut off.
  void add(Entry entry, size_t max_entries);
  std::vector<Entry> newest(size_t count) const;
  void clear();

 private:
  mutable std::mutex mutex_;
  std::list<Entry> entries_;  // newest first
};

}  // namespace capstan::acl
