// Finds the users whose lines in a node's configuration have changed since the stored users last took them over. The
// file shards/user-lines has the lines of that time.
#pragma once

#include <optional>
#include <string>

#include "server/acl/users.h"

namespace capstan {

// The format of the files that hold users: a line with a checksum, and then the text of an ACL file.
std::string with_checksum_line(const std::string& text);
// nullopt: the checksum is wrong.
std::optional<std::string> without_checksum_line(const std::string& file);

class UserLines {
 public:
  // `configured` has the users that the configuration defines now. Without a readable file, none counts as changed.
  void open(std::string directory, acl::Users configured);

  const acl::Users& configured() const { return configured_; }
  // Whether there is a readable file.
  bool is_recorded() const { return recorded_.has_value(); }
  // The users whose lines were added, changed or removed.
  const std::vector<std::string>& changed() const { return changed_; }
  // Gives these users the rules of their lines, or deletes them.
  void apply(acl::Users& users) const;

  // Call it once the stored users have the changes. A failure is logged, and the next start applies them again.
  void record();
  // Call it after the server itself has loaded or written the configuration. Those differences count as no change.
  void set_configured(acl::Users configured);

 private:
  std::string directory_;
  acl::Users configured_;
  std::optional<std::string> recorded_;
  std::vector<std::string> changed_;
  std::optional<std::string> removed_default_;  // the rules of the default user's line, if that was removed
};

}  // namespace capstan
