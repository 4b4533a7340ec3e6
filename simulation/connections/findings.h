// What the oracles of a ConnectionSimulator have checked, and the first violation.
#pragma once

#include <cstdint>
#include <map>
#include <string>

namespace capstan {

struct Findings {
  std::map<std::string, uint64_t> checked;  // by promise
  std::string violation;                    // begins with the promise

  void expect(bool holds, const std::string& promise, const std::string& details = {}) {
    ++checked[promise];
    if (!holds && violation.empty()) violation = promise + ": not so. " + details;
  }
  bool operator==(const Findings&) const = default;
};

}  // namespace capstan
