// The commands that a selector allows: rules such as +get, -@write, +config|get and +select|0.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "base/result.h"
#include "server/acl/command_traits.h"

namespace capstan::acl {

class CommandRules {
 public:
  // `target` is a rule without its sign. Commands have their original names, whatever rename-command says.
  Result<> apply(bool allow, std::string_view target);

  bool allows(const CommandSpec& spec, Words words) const;
  bool allows_all() const;
  // The rules in the order given, without those that a later one for the same target has replaced.
  std::string describe() const;

 private:
  Result<> apply_to_command(bool allow, const std::string& name);
  void set(const CommandSpec& spec, bool allow);

  std::vector<bool> allowed_ = std::vector<bool>(command_count());  // by CommandSpec::number
  std::multimap<const CommandSpec*, std::string> first_arguments_;
  std::vector<std::string> rules_ = {"-@all"};
};

}  // namespace capstan::acl
