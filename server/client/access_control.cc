#include "server/client/access_control.h"

#include "server/acl/users.h"
#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/client/login_error.h"

namespace capstan {
namespace {

constexpr std::string_view kRecoveryUser = "capstan-recovery";

constexpr CommandSpec kRefusedAtExec = {.name = "(refused)", .arity = 1, .flags = kSkipMonitor, .run = [](Call& call) {
                                          return reply_error(call, call.args[0]);
                                        }};

acl::UserSnapshot superuser_with_password(std::string_view name, std::string_view password) {
  auto user = std::make_shared<acl::User>(acl::User::superuser(name));
  user->set_password(password);
  return user;
}

// Of trusted sessions. Changes of the default user do not apply to it.
const acl::UserSnapshot& trusted_user() {
  static const acl::UserSnapshot user = superuser_with_password(acl::kDefaultUser, "");
  return user;
}

void assign_user(Session& session, acl::UserSnapshot user) {
  session.restricted = !user->unrestricted();
  session.names_caller = session.restricted || user->name() != acl::kDefaultUser;
  session.user_level = user->level();
  session.set(kUserOptions, user->level() != nullptr && !user->level()->is_basic());
  session.user = std::move(user);
  session.script_caller.reset();
}

bool keeps_subscriptions(const Session& session) {
  if (!session.subscriber || !session.restricted) return true;
  for (const TopicKind kind : {TopicKind::kChannel, TopicKind::kPattern, TopicKind::kShardChannel}) {
    for (const Topic* const topic : session.subscriber->topics(kind)) {
      if (!session.user->allows_channel(topic->name, kind == TopicKind::kPattern)) return false;
    }
  }
  return true;
}

acl::Context acl_context_of(const Session& session) {
  return session.has(kInMulti) || session.exec_commands > 0 ? acl::Context::kMulti : acl::Context::kTopLevel;
}

}  // namespace

// ---- changes

void AccessControl::adopt_users(Users defined) {
  defined_ = std::move(defined);
  update_users();
}

void AccessControl::adopt_settings() {
  const Settings& settings = host_.settings();
  const auto passwords = std::tuple(settings.require_pass, settings.acl_recovery_password, settings.sentinel.password);
  if (std::exchange(passwords_, passwords) != passwords) update_users();
}

void AccessControl::update_users() {
  const Settings& settings = host_.settings();
  users_ = defined_;
  users_[std::string(acl::kDefaultUser)] =
      std::make_shared<acl::User>(acl::effective_default_user(defined_, settings.require_pass));
  if (!settings.acl_recovery_password.empty())
    users_[std::string(kRecoveryUser)] = superuser_with_password(kRecoveryUser, settings.acl_recovery_password);
  if (settings.sentinel.password)
    sentinel_default_ = superuser_with_password(acl::kDefaultUser, *settings.sentinel.password);
  host_.clients().for_each([this](Connection& connection) { update(connection); });
}

void AccessControl::update(Connection& connection) {
  Session& session = connection.session;
  if (session.user == trusted_user()) return;
  if (UserSnapshot user = find(session, user_name(session))) {
    assign_user(session, std::move(user));
    if (keeps_subscriptions(session)) return;
  }
  // A client that has deleted its own user still gets the reply.
  const bool awaits_reply = connection.outstanding() > 0 && !session.blocked && !session.has(kMonitoring) &&
                            session.last_command != nullptr && session.last_command->scope == Scope::kConnection;
  connection.pipeline.refuse_queued("-NOPERM the user was deleted or changed\r\n");
  awaits_reply ? connection.close_after_output() : connection.close_now();
}

// ---- authentication

acl::UserSnapshot AccessControl::find(const Session& session, std::string_view name) const {
  if (session.listener == ListenerKind::kSentinel && sentinel_default_ && name == acl::kDefaultUser)
    return sentinel_default_;
  const auto found = users_.find(name);
  return found == users_.end() ? nullptr : found->second;
}

const acl::User& AccessControl::default_user(const Session& session) const { return *find(session, acl::kDefaultUser); }

void AccessControl::reset(Session& session) {
  assign_user(session, find(session, acl::kDefaultUser));
  session.connection.require_authentication(!session.user->enabled() || !session.user->nopass());
}

// A certificate that names no user leaves the default one, as in Redis. One that names a disabled user does not,
// because disabling a user must not give it the default user's permissions.
void AccessControl::log_in_by_certificate(Session& session, const ssl_st* tls) {
  const std::vector<std::string> names = cluster::peer_names(tls, host_.settings().tls_user_field);
  for (const std::string& name : names) {
    UserSnapshot user = find(session, name);
    if (!user) continue;
    session.connection.require_authentication(!user->enabled());
    if (user->enabled()) return assign_user(session, std::move(user));
  }
  if (names.empty()) return;
  log({acl::Denial::Reason::kCertificate, nullptr}, acl::Context::kTopLevel, names[0], session.connection.describe());
}

bool AccessControl::authenticate(Call& call, std::string_view name, std::string_view password) {
  Session& session = *call.session;
  UserSnapshot user = find(session, name);
  const std::string_view respelt = other_spelling(session.host.settings().padded_passwords, password);
  if (user && (user->has_password(password) || user->has_password(respelt)) && user->enabled()) {
    assign_user(session, std::move(user));
    session.connection.require_authentication(false);
    // A RESP3 subscriber may change its user.
    if (!keeps_subscriptions(session)) session.connection.close_after_output();
    return true;
  }
  const acl::Denial denial{acl::Denial::Reason::kAuthentication, call.spec, call.args[0]};
  log(denial, acl_context_of(session), name, session.connection.describe());
  host_.shared().audit().failed_login({std::string(name), AuditLog::actor_of(session).address});
  reply_error(call, login_error(host_, denial.client_error()));
  return false;
}

void AccessControl::trust(Session& session) {
  assign_user(session, trusted_user());
  session.connection.require_authentication(false);
}

const std::string& AccessControl::user_name(const Session& session) { return session.user->name(); }

acl::Author AccessControl::author(const Session& session) const { return {defined_, user_name(session)}; }

// ---- permissions

bool AccessControl::user_allows(const Session& session, const CommandSpec& spec, Words words) {
  return !session.user->check(spec, words);
}

std::string AccessControl::refusal(Session& session, const CommandSpec& spec, Words words) {
  const std::optional<acl::Denial> denial = session.user->check(spec, words);
  if (!denial) return {};
  session.last_command = &spec;
  log(*denial, acl_context_of(session), user_name(session), session.connection.describe());
  if (AuditLog::covers(spec, words))
    host_.shared().audit().command(AuditLog::Source::kDenied, AuditLog::actor_of(session), session.database, spec,
                                   words);
  return denial->client_error();
}

void AccessControl::recheck_queue(Session& session) {
  for (TransactionCommand& command : session.queue) {
    const std::optional<acl::Denial> denial = session.user->check(*command.spec, command.arguments.words());
    if (!denial) continue;
    log(*denial, acl::Context::kMulti, user_name(session), session.connection.describe());
    const std::string error = denial->exec_error();
    const std::string_view words[] = {error};
    command.spec = &kRefusedAtExec;
    command.arguments = OwnedArguments(words);
  }
}

std::shared_ptr<const acl::ScriptCaller> AccessControl::script_caller(Session& session) {
  if (session.names_caller && !session.script_caller) {
    session.script_caller = std::make_shared<acl::ScriptCaller>(acl::ScriptCaller{
        session.restricted ? session.user : nullptr, session.connection.describe(), session.user->name()});
  }
  return session.script_caller;
}

void AccessControl::log(const acl::Denial& denial, acl::Context context, std::string_view user,
                        std::string client_info) {
  constexpr std::string_view kContexts[] = {"toplevel", "multi", "lua"};
  host_.shared().denials().add({denial.kind(), kContexts[static_cast<size_t>(context)], denial.object(),
                                std::string(user), std::move(client_info), monotonic_ms(), 1, wall_ms()},
                               host_.settings().acl_log_max_len);
}

}  // namespace capstan
