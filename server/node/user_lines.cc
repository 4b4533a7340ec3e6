#include "server/node/user_lines.h"

#include "base/hash.h"
#include "server/process/log.h"
#include "server/process/small_files.h"

namespace capstan {
namespace {

constexpr const char* kUserLinesFile = "user-lines";

// nullopt: there is no file.
Result<std::optional<acl::Users>> read_recorded_users(const std::string& directory) {
  const Result<std::optional<std::string>> file = read_file(directory, kUserLinesFile);
  if (!file) return file.error();
  if (!*file) return std::optional<acl::Users>();
  const std::string path = directory + '/' + kUserLinesFile;
  const std::optional<std::string> text = without_checksum_line(**file);
  if (!text) return Error{ErrorCode::kCorrupt, path + " fails its checksum"};
  Result<acl::Users> users = acl::parse_users(*text, path, false);
  if (!users) return users.error();
  return std::optional(std::move(*users));
}

}  // namespace

std::string with_checksum_line(const std::string& text) {
  return "# checksum " + std::to_string(hash64(text)) + '\n' + text;
}

std::optional<std::string> without_checksum_line(const std::string& file) {
  std::string text = file.substr(file.find('\n') + 1);
  return with_checksum_line(text) == file ? std::optional(std::move(text)) : std::nullopt;
}

void UserLines::open(std::string directory, acl::Users configured) {
  directory_ = std::move(directory);
  configured_ = std::move(configured);
  const Result<std::optional<acl::Users>> before = read_recorded_users(directory_);
  if (!before) log_warning("cannot tell which users have changed in the configuration: " + before.error().message);
  if (!before || !*before) return;
  recorded_ = acl::describe_users(**before);
  changed_ = acl::differing_users(**before, configured_);
  const auto line = (*before)->find(acl::kDefaultUser);
  if (line != (*before)->end() && !configured_.contains(acl::kDefaultUser)) removed_default_ = line->second->describe();
}

// Deleting the default user opens it. So if a command has changed that user, it outlasts its line.
void UserLines::apply(acl::Users& users) const {
  std::vector<std::string> names = changed_;
  const auto stored = users.find(acl::kDefaultUser);
  if (removed_default_ && stored != users.end() && stored->second->describe() != *removed_default_)
    std::erase(names, acl::kDefaultUser);
  acl::copy_users(names, configured_, users);
}

void UserLines::record() {
  changed_.clear();
  std::string text = acl::describe_users(configured_);
  if (text == recorded_) return;
  const Result<> written = replace_file(directory_, kUserLinesFile, with_checksum_line(text));
  if (!written) return log_warning("cannot record the users of the configuration: " + written.error().message);
  recorded_ = std::move(text);
}

void UserLines::set_configured(acl::Users configured) {
  configured_ = std::move(configured);
  if (changed_.empty()) record();
}

}  // namespace capstan
