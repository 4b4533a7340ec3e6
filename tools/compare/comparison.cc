#include "tools/compare/comparison.h"

#include <thread>

#include "base/clock.h"
#include "resp/glob.h"
#include "tools/connection/export_keys.h"

namespace capstan::tools::compare {
namespace {

constexpr std::chrono::milliseconds kRecheckPause(100);

class Comparison {
 public:
  Comparison(ServerPair& servers, const Options& options, const Progress& progress)
      : servers_(servers), options_(options), progress_(progress) {}

  Outcome run() && {
    total_keys_ = count_keys(kThere) + (options_.subset ? 0 : count_keys(kHere));
    if (!options_.subset) scan(kHere, Depth::kContent);
    scan(kThere, options_.subset ? Depth::kContent : Depth::kPresence);
    const int64_t since_ms = monotonic_ms();
    compare_libraries();
    recheck_down_to(0);
    for (bool is_last = false; !outcome_.libraries.empty() && !is_last; compare_libraries()) {
      std::this_thread::sleep_for(kRecheckPause);
      is_last = monotonic_ms() - since_ms >= options_.recheck_s * 1000;
    }
    return std::move(outcome_);
  }

 private:
  uint64_t count_keys(Side side) {
    uint64_t keys = 0;
    for (const int64_t database : servers_[side].databases()) {
      if (servers_[side].select(database)) keys += servers_[side].call({"DBSIZE"}).get<uint64_t>();
    }
    return keys;
  }

  void show(const char* phase) const {
    progress_(static_cast<double>(scanned_keys_ + 1) / static_cast<double>(total_keys_ + 1), phase);
  }

  void scan(Side side, Depth depth) {
    constexpr size_t kMaxSuspects = 10'000;
    for (const int64_t database : servers_[side].databases()) {
      for (std::string cursor = "0"; outcome_.is_complete && servers_[side].select(database);) {
        const Json page = servers_[side].call({"SCAN", cursor, "COUNT", "512"});
        compare_page(side, database, page.at(1).get<std::vector<std::string>>(), depth);
        show("comparing");
        if (suspects_.size() > kMaxSuspects) recheck_down_to(kMaxSuspects / 2);
        cursor = page.at(0);
        if (cursor == "0") break;
      }
    }
  }

  bool is_ignored(std::string_view key) const {
    if (key.starts_with(kExportKeyPrefix)) return true;
    return std::any_of(options_.ignored.begin(), options_.ignored.end(),
                       [key](const std::string& pattern) { return resp::glob_match(pattern, key); });
  }

  void compare_page(Side side, int64_t database, std::vector<std::string> keys, Depth depth) {
    scanned_keys_ += keys.size();
    const size_t ignored = std::erase_if(keys, [this](const std::string& key) { return is_ignored(key); });
    servers_.pace(static_cast<double>(ignored));
    if (depth == Depth::kContent) {
      outcome_.ignored_keys += ignored;
      outcome_.keys += keys.size();
    }
    if (keys.empty()) return;
    if (!servers_[side == kHere ? kThere : kHere].select(database)) {
      const Difference lacking = side == kHere ? Difference("only-here", "", "", "(no such database)")
                                               : Difference("only-there", "", "(no such database)", "");
      for (const std::string& key : keys) confirm({database, key}, {lacking});
      return;
    }
    servers_.compare(keys, depth, [&](const KeyComparison& result) {
      outcome_.postponed_ttls += result.has_postponed_ttl();
      if (!result.difference()) return;
      const KeyName name(database, result.key());
      const Finding finding{*result.difference()};
      if (options_.recheck_s == 0) return confirm(name, finding);
      suspects_.emplace(name, finding);
    });
  }

  void confirm(const KeyName& name, const Finding& finding) {
    if (outcome_.findings.contains(name)) return;  // Redis' SCAN may repeat a key
    if (outcome_.findings.size() == options_.max_differences) outcome_.is_complete = false;
    if (outcome_.is_complete) outcome_.findings.emplace(name, finding);
  }

  void recheck_down_to(size_t suspects) {
    while (suspects_.size() > suspects && outcome_.is_complete) {
      show("rechecking");
      std::this_thread::sleep_for(kRecheckPause);
      std::map<int64_t, std::vector<std::string>> by_database;
      for (const auto& [name, finding] : suspects_) by_database[name.first].push_back(name.second);
      for (const auto& [database, keys] : by_database) recheck(database, keys);
    }
  }

  // The time runs from the first recheck, which may come long after the scan, when the key lags for another write.
  void recheck(int64_t database, const std::vector<std::string>& keys) {
    if (!servers_[kHere].select(database) || !servers_[kThere].select(database))
      throw std::runtime_error("cannot select database " + std::to_string(database) + " again");
    const int64_t start_ms = monotonic_ms();
    servers_.compare(keys, Depth::kContent, [&](const KeyComparison& result) {
      auto suspect = suspects_.extract(KeyName(database, result.key()));
      if (!result.difference()) return;
      Finding& finding = suspect.mapped();
      const Difference earlier = std::exchange(finding.difference, *result.difference());
      const bool has_moved = earlier.at != finding.difference.at;
      finding.has_changed[kHere] |= has_moved || earlier.here != finding.difference.here;
      finding.has_changed[kThere] |= has_moved || earlier.there != finding.difference.there;
      if (finding.since_ms == 0) finding.since_ms = start_ms;
      if (start_ms - finding.since_ms >= options_.recheck_s * 1000) return confirm(suspect.key(), finding);
      suspects_.insert(std::move(suspect));
    });
  }

  void compare_libraries() {
    std::map<std::string, std::array<std::string, 2>> sources;
    for (const Side side : {kHere, kThere}) {
      for (const Json& row : list_libraries(side)) {
        const Json library = to_object(row);
        sources[library.at("library_name")][side] = library.at("library_code");
      }
    }
    outcome_.libraries.clear();
    const auto shown = [](std::string_view code) { return code.empty() ? kAbsent : code; };
    for (const auto& [name, code] : sources) {
      if (code[kHere] == code[kThere] || (options_.subset && code[kThere].empty())) continue;
      outcome_.libraries.emplace_back("library", name, shown(code[kHere]), shown(code[kThere]));
    }
  }

  // Some managed services have no functions.
  Json list_libraries(Side side) try {
    return servers_[side].call({"FUNCTION", "LIST", "WITHCODE"});
  } catch (const ReplyError& error) {
    if (!error.is(ErrorKind::kUnsupported)) throw;
    return Json::array();
  }

  ServerPair& servers_;
  const Options& options_;
  const Progress& progress_;
  uint64_t total_keys_ = 0;
  uint64_t scanned_keys_ = 0;
  std::map<KeyName, Finding> suspects_;
  Outcome outcome_;
};

}  // namespace

Outcome compare_servers(ServerPair& servers, const Options& options, const Progress& progress) {
  if (servers[kHere].is_same_as(servers[kThere]))
    throw std::runtime_error("both addresses lead to the same server or cluster");
  if (servers[kHere].is_cluster_node()) throw std::runtime_error("only --with may name a node of a Redis Cluster");
  if (servers[kThere].is_cluster_node() && !options.subset)
    throw std::runtime_error("--with names a node of a Redis Cluster; compare with each master, using --subset");
  return Comparison(servers, options, progress).run();
}

}  // namespace capstan::tools::compare
