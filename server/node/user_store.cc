#include "server/node/user_store.h"

#include <absl/strings/str_join.h>

#include "server/client/access_control.h"
#include "server/client/client_set.h"
#include "server/config/config_rewrite.h"
#include "server/config/configured_users.h"
#include "server/config/directives.h"
#include "server/execution/executor.h"
#include "server/node/membership/membership.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/process/log.h"
#include "server/process/small_files.h"

namespace capstan {
namespace {

constexpr const char* kUsersFile = "users";
constexpr const char* kUsersManifestName = "shards/users";
// Half of what a cluster map may have.
constexpr size_t kMaxUsersBytes = 256 << 10;

Result<> as_reply(const Result<>& result) {
  return result ? result : Error{result.error().code, "ERR " + result.error().message};
}

// The previous release does not start with a rule for a command that it does not know.
Result<> check_rules_known_to_all(std::string_view users, const ActiveProtocol& protocol) {
  constexpr std::string_view kNewCommands[] = {"capstan|finishupgrade"};
  for (const std::string_view command : kNewCommands) {
    if (protocol.version() < kNewestProtocol && users.contains(command))
      return Error{ErrorCode::kInvalid, "a rule can name " + std::string(command) + " once the upgrade is final"};
  }
  return {};
}

}  // namespace

std::string UserStore::directory() const { return node_.settings()->directory + "/shards"; }

// A change made through a node with a laxer configuration must not open the default user on the others.
acl::Users UserStore::current() const {
  acl::Users users = stored_.value_or(configured_);
  lines_.apply(users);
  if (const auto own = configured_.find(acl::kDefaultUser); own != configured_.end()) users.insert(*own);
  return users;
}

// ---- start-up and new maps

Result<> UserStore::open() {
  Result<acl::Users> configured = read_configured_users(*node_.settings());
  if (!configured) return configured.error();
  configured_ = std::move(*configured);
  lines_.open(directory(), configured_);
  const Result<std::optional<std::string>> file = read_file(directory(), kUsersFile);
  if (!file) return file.error();
  if (!*file) return {};
  const std::string path = directory() + '/' + kUsersFile;
  if (const std::optional<std::string> text = without_checksum_line(**file)) return take_stored(*text, path);
  return Error{ErrorCode::kCorrupt, path +
                                        " fails its checksum. To start with the users of the configuration, delete "
                                        "it and manifest/shards+users.required"};
}

void UserStore::start() {
  started_ = true;
  const SettingsSnapshot settings = node_.settings();
  const acl::Users users = current();
  for (unsigned i = 0; i < node_.workers(); ++i) node_.worker(i).host().access().adopt_users(users);
  if (!lines_.is_recorded() && !configured_.empty() && !acl::differing_users(configured_, users).empty())
    log_warning(
        "the stored ACL users differ from those of the configuration, and take precedence until their lines change "
        "(see docs/reference/security.md#files-and-stored-users)");
  if (lines_.changed().empty()) {
    record_lines();
  } else {
    log_info("these ACL users have changed in the configuration: " + absl::StrJoin(lines_.changed(), ", "));
    if (node_.peers() == nullptr) store_changed_lines();
  }
  const std::string& password = settings->require_pass;
  if (!password.empty() && !acl::effective_default_user(users, password).has_password(password))
    log_warning("requirepass has no effect, because the ACL user `default` is not `nopass`");
  for (const size_t number : settings->secrets_from_files) {
    if (const std::string_view defect = password_defect(settings->values[number]); !defect.empty())
      log_warning(std::string(all_directives()[number].name) + "-file " + std::string(defect));
  }
  if (!settings->acl_recovery_password.empty())
    log_warning("acl-recovery-password is set: the user capstan-recovery has all permissions on this node");
}

Result<> UserStore::take_stored(const std::string& text, const std::string& source) {
  Result<acl::Users> users = acl::parse_users(text, source, false, stored_ ? *stored_ : configured_);
  if (!users) return users.error();
  stored_ = std::move(*users);
  stored_text_ = text;
  if (started_ && !lines_.is_recorded()) record_lines();
  return {};
}

Result<> UserStore::adopt(const cluster::ClusterMap& map) {
  const auto entry = map.settings.find(kUsersSetting);
  if (entry != map.settings.end() && (!stored_ || entry->second.value != stored_text_)) {
    if (Result<> taken = take_stored(entry->second.value, "the cluster's users"); !taken) return taken;
    // A node with an empty directory has admitted its clients without knowing the users.
    if (started_) publish(!has_map_);
  }
  has_map_ = true;
  return {};
}

bool UserStore::copy_into(cluster::ClusterMap& map) const {
  if (stored_) map.settings[std::string(kUsersSetting)] = {stored_text_, map.epoch};
  return stored_.has_value();
}

void UserStore::publish(bool disconnect_all) {
  const auto take = [users = current(), disconnect_all](Worker& worker) {
    worker.host().access().adopt_users(users);
    if (!disconnect_all) return;
    worker.clients().for_each([](Connection& connection) { connection.close_now(); });
    worker.executor().fail_waiting_tasks("NOAUTH Authentication required.");
  };
  for (unsigned i = 0; i < node_.workers(); ++i) node_.worker(0).post(i, take);
}

// ---- changed lines

// A node that has no users at all needs no file yet.
void UserStore::record_lines() {
  if (lines_.is_recorded() || stored_ || !configured_.empty()) lines_.record();
}

// An outdated map may lack users that the cluster has stored while this node was down.
void UserStore::tick() {
  if (!lines_.changed().empty() && !is_storing_lines_ && node_.peers()->membership().agent().has_latest_map())
    store_changed_lines();
}

// Every change stores current(), which already follows the lines.
void UserStore::store_changed_lines() {
  acl::Users wanted = stored_.value_or(configured_);
  lines_.apply(wanted);
  if (!stored_ || acl::differing_users(wanted, *stored_).empty()) return lines_.record();
  is_storing_lines_ = true;
  const Edit nothing_more = [](acl::Users&) { return Result<>(); };
  change(acl::Author({}, ""), nothing_more, [this](const Result<>& stored) {
    is_storing_lines_ = false;
    if (!stored && std::exchange(lines_error_, stored.error().message) != stored.error().message)
      log_warning("the configuration's changed ACL users are in effect on this node, but not stored yet: " +
                  lines_error_);
  });
}

// ---- changes

Result<std::string> UserStore::edited_text(const Edit& edit) const {
  acl::Users users = current();
  if (const Result<> edited = edit(users); !edited) return edited.error();
  std::string text = acl::describe_users(users);
  if (text.size() > kMaxUsersBytes) return Error{ErrorCode::kFull, "the rules of all users would exceed 256 KiB"};
  return text;
}

Result<> UserStore::change_locally(const Edit& edit) {
  const Result<std::string> text = edited_text(edit);
  if (!text) return text.error();
  if (lines_.changed().empty() && *text == acl::describe_users(current())) return {};
  if (Result<> written = replace_file(directory(), kUsersFile, with_checksum_line(*text)); !written) return written;
  node_.directory().record(kUsersManifestName);
  if (Result<> taken = take_stored(*text, kUsersFile); !taken) return taken;
  publish(false);
  return {};
}

void UserStore::change(const acl::Author& author, const Edit& edit, const Done& done) {
  const auto finish = [this, done](const Result<>& result) {
    if (result && !lines_.changed().empty()) {
      lines_.record();
      publish(false);  // the lines no longer hide later changes of their users
    }
    node_.worker(0).on_every_worker([](Worker&) {}, [done, result](Worker&) { done(result); });
  };
  if (node_.peers() == nullptr) return finish(as_reply(change_locally(edit)));
  // The agent edits the successor of the adopted map, so current() has that map's users.
  const auto edit_map = [this, author, edit](cluster::ClusterMap& map, const cluster::IsUp&) -> Result<> {
    if (acl::Author(current(), author.name) != author)
      return Error{ErrorCode::kInvalid, "not applied, because this connection's own user has changed meanwhile"};
    const Result<std::string> text = edited_text(edit);
    if (!text) return text.error();
    if (Result<> known = check_rules_known_to_all(*text, node_.active_protocol()); !known) return known;
    map.settings[std::string(kUsersSetting)] = {*text, map.epoch};
    return {};
  };
  node_.peers()->membership().agent().change(edit_map, node_.settings()->strong_timeout_ms, finish);
}

void UserStore::follow_requirepass(const acl::Author& author, const std::string& password, bool for_cluster,
                                   const Done& done) {
  if (!for_cluster && acl::effective_default_user(current(), "").nopass()) return done({});
  const auto edit = [password](acl::Users& users) {
    auto user = std::make_shared<acl::User>(acl::effective_default_user(users, ""));
    user->set_password(password);
    users[user->name()] = user;
    return Result<>();
  };
  change(author, edit, done);
}

// ---- the configuration's files

// A single node then needs no stored users, and later edits of its files take effect at a restart.
Result<> UserStore::configuration_is_current() {
  configured_ = current();
  if (node_.peers() != nullptr || !stored_) return {};
  Result<> removed = node_.directory().forget(kUsersManifestName);
  if (removed) removed = current_platform().files().unlink(directory() + '/' + kUsersFile);
  if (!removed) return removed;
  stored_.reset();
  return current_platform().files().sync_directory(directory());
}

void UserStore::load_acl_file(const acl::Author& author, const Done& done) {
  Result<acl::Users> loaded = read_configured_users(*node_.settings());
  if (!loaded) return done(as_reply(loaded.error()));
  const acl::Users lines = *loaded;
  if (configured_.contains(acl::kDefaultUser))
    loaded->emplace(acl::kDefaultUser, std::make_shared<acl::User>(acl::User::superuser(acl::kDefaultUser)));
  const auto replace = [replacement = *loaded](acl::Users& users) {
    users = replacement;
    return Result<>();
  };
  change(author, replace, [this, done, lines, text = acl::describe_users(*loaded)](const Result<>& changed) {
    if (changed) lines_.set_configured(lines);
    done(changed && text == stored_text_ ? as_reply(configuration_is_current()) : changed);
  });
}

Result<> UserStore::save_acl_file() {
  const Result<> saved = replace_config_file(node_.settings()->acl_file, acl::describe_users(current()));
  if (saved) lines_.set_configured(current());
  return as_reply(saved ? configuration_is_current() : saved);
}

Result<> UserStore::rewrite_configuration() {
  const SettingsSnapshot settings = node_.settings();
  if (!settings->acl_file.empty()) return {};
  const Result<acl::Users> next = rewrite_user_lines(*settings, lines_.configured(), current());
  if (!next) return next.error();
  const bool is_complete = acl::differing_users(*next, current()).empty();
  lines_.set_configured(*next);
  return is_complete ? configuration_is_current() : Result<>();
}

}  // namespace capstan
