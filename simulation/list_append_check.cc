#include "simulation/list_append_check.h"

#include <algorithm>
#include <set>

#include "simulation/simulation_checks.h"

namespace capstan {
namespace {

// Nodes below the history's size are transactions. The others are the points in time at which they ended.
class PrecedenceGraph {
 public:
  explicit PrecedenceGraph(size_t nodes) : successors_(nodes) {}

  void add(size_t before, size_t after) {
    if (before != after) successors_[before].push_back(after);
  }

  // Returns the nodes of a cycle, or none.
  std::vector<size_t> find_cycle() const {
    enum class Mark : uint8_t { kNew, kOnPath, kDone };
    std::vector<Mark> marks(successors_.size());
    std::vector<size_t> followed(successors_.size());
    for (size_t root = 0; root < successors_.size(); ++root) {
      for (std::vector<size_t> path{root}; !path.empty();) {
        const size_t node = path.back();
        const bool exhausted = followed[node] == successors_[node].size();
        marks[node] = exhausted ? Mark::kDone : Mark::kOnPath;
        if (exhausted) {
          path.pop_back();
          continue;
        }
        const size_t next = successors_[node][followed[node]++];
        if (marks[next] == Mark::kOnPath) return {std::ranges::find(path, next), path.end()};
        if (marks[next] == Mark::kNew) path.push_back(next);
      }
    }
    return {};
  }

 private:
  std::vector<std::vector<size_t>> successors_;
};

class ListAppendCheck {
 public:
  ListAppendCheck(std::span<const ObservedTransaction> history, const FinalValues& final_values)
      : history_(history), final_values_(final_values), graph_(2 * history.size()) {}

  std::string run() {
    for (size_t i = 0; i < history_.size(); ++i) place_appends(i);
    for (const auto& [key, values] : final_values_) order_appends(key, values);
    for (size_t i = 0; i < history_.size() && violation_.empty(); ++i) place_reads(i);
    if (!violation_.empty()) return violation_;
    order_in_real_time();
    for (size_t i = 0; i < history_.size(); ++i) {
      for (const size_t earlier : history_[i].follows) graph_.add(earlier, i);
    }
    for (const size_t node : graph_.find_cycle()) {
      if (node < history_.size()) violation_ += "\n  " + describe(node);
    }
    return violation_.empty() ? violation_ : "not strictly serializable; each precedes the next:" + violation_;
  }

 private:
  using Fate = ObservedTransaction::Fate;

  static bool is_on_log(const CommandWords& words, std::string_view verb) {
    return words[0] == verb && transaction_keys::is_kind(words[1], transaction_keys::kLog);
  }

  std::string describe(size_t index) const {
    const ObservedTransaction& transaction = history_[index];
    return describe_commands(transaction.commands) + " (" + std::to_string(transaction.begin) + " to " +
           std::to_string(transaction.end) + ")";
  }

  void fail(const std::string& violation) {
    if (violation_.empty()) violation_ = violation;
  }

  // Returns the list's size if the value is missing.
  size_t position_of(const CommandWords& append) const {
    const std::vector<std::string>& values = final_values_.at(append[1]);
    return static_cast<size_t>(std::ranges::find(values, append[2]) - values.begin());
  }

  void place_appends(size_t index) {
    const ObservedTransaction& transaction = history_[index];
    bool any_present = false;
    bool any_missing = false;
    for (size_t i = 0; i < transaction.commands.size(); ++i) {
      const CommandWords& words = transaction.commands[i];
      if (!is_on_log(words, "rpush")) continue;
      const size_t position = position_of(words);
      const bool present = position < final_values_.at(words[1]).size();
      (present ? any_present : any_missing) = true;
      writers_[words[2]] = index;
      if (present && transaction.fate == Fate::kCommitted &&
          transaction.replies[i] != ':' + std::to_string(position + 1) + "\r\n")
        fail("RPUSH replies a wrong length: " + describe(index));
    }
    if (any_present && any_missing) fail("half a transaction took effect: " + describe(index));
    if (any_missing && transaction.fate == Fate::kCommitted) fail("an acknowledged append is lost: " + describe(index));
    if (any_present && transaction.fate == Fate::kNoEffect) fail("a refused append took effect: " + describe(index));
  }

  void order_appends(const std::string& key, const std::vector<std::string>& values) {
    if (!transaction_keys::is_kind(key, transaction_keys::kLog)) return;
    std::set<std::string> seen;
    for (size_t i = 0; i < values.size(); ++i) {
      if (!writers_.contains(values[i])) return fail("nobody has appended " + values[i]);
      if (!seen.insert(values[i]).second) return fail("an append took effect twice: " + describe(writers_[values[i]]));
      if (i > 0) graph_.add(writers_[values[i - 1]], writers_[values[i]]);
    }
  }

  void place_reads(size_t index) {
    const ObservedTransaction& transaction = history_[index];
    for (size_t i = 0; i < transaction.replies.size(); ++i) {
      const CommandWords& words = transaction.commands[i];
      if (!is_on_log(words, "lrange")) continue;
      const std::vector<std::string>& values = final_values_.at(words[1]);
      const std::vector<std::string> read = array_elements(transaction.replies[i]);
      if (std::ranges::mismatch(read, values).in1 != read.end())
        return fail("a read is no prefix of the final list: " + describe(index));
      if (!read.empty()) graph_.add(writers_[read.back()], index);
      if (read.size() < values.size()) graph_.add(index, writers_[values[read.size()]]);
      for (size_t other = 0; other < transaction.commands.size(); ++other) {
        const CommandWords& own = transaction.commands[other];
        if (own[0] == "rpush" && own[1] == words[1] && (position_of(own) < read.size()) != (other < i))
          fail("a read disagrees with the appends of its own transaction: " + describe(index));
      }
    }
  }

  // A transaction with an unknown outcome may take effect at any later time.
  void order_in_real_time() {
    std::map<uint64_t, size_t> ends;
    for (size_t i = 0; i < history_.size(); ++i) {
      if (history_[i].fate != Fate::kCommitted) continue;
      ends[history_[i].end] = history_.size() + i;
      graph_.add(i, history_.size() + i);
    }
    for (auto at = ends.begin(); at != ends.end(); ++at) {
      if (at != ends.begin()) graph_.add(std::prev(at)->second, at->second);
    }
    for (size_t i = 0; i < history_.size(); ++i) {
      const auto later = ends.lower_bound(history_[i].begin);
      if (later != ends.begin()) graph_.add(std::prev(later)->second, i);
    }
  }

  const std::span<const ObservedTransaction> history_;
  const FinalValues& final_values_;
  PrecedenceGraph graph_;
  std::map<std::string, size_t> writers_;  // by value
  std::string violation_;
};

}  // namespace

std::string check_list_appends(std::span<const ObservedTransaction> history, const FinalValues& final_values) {
  return ListAppendCheck(history, final_values).run();
}

}  // namespace capstan
