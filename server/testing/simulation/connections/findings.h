// What the oracles of a ConnectionSimulator have checked, and the first violation.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

namespace capstan {

struct Findings {
  std::map<std::string, uint64_t> checked;  // by promise
  std::string violation;                    // begins with the promise
  std::set<std::string> broken;             // that promise, and those that were checked along with it

  void expect(bool holds, const std::string& promise, const std::string& details = {}) {
    ++checked[promise];
    if (!holds) broken.insert(promise);
    if (!holds && violation.empty()) violation = promise + ": not so. " + details;
  }
  bool operator==(const Findings&) const = default;
};

}  // namespace capstan
