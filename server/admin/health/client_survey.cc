#include "server/admin/health/client_survey.h"

#include "resp/number.h"
#include "server/admin/client_filter.h"
#include "server/client/client_set.h"
#include "server/node/worker/worker.h"

namespace capstan::health {
namespace {

using TakeClientRows = std::function<void(Rows)>;
// Runs on every worker, and answers once, perhaps later.
using ClientAction = std::function<void(Worker&, const TakeClientRows&)>;

void list_clients(Worker& worker, const ClientFilter& filter, const TakeClientRows& answer) {
  Rows rows;
  worker.clients().for_each([&](Connection& connection) {
    if (filter.matches(connection.session))
      rows.emplace_back().set("id", connection.session.public_id).set("line", connection.describe());
  });
  answer(std::move(rows));
}

// It answers only when no blocked victim can take an element any more.
void kill_clients(Worker& worker, const ClientFilter& filter, uint64_t caller, const TakeClientRows& answer) {
  struct Killing {
    size_t killed = 0;
    size_t left = 1;
  };
  const auto killing = std::make_shared<Killing>();
  const auto finish = [killing, answer] {
    if (--killing->left == 0) answer(Rows(killing->killed));
  };
  worker.clients().for_each([&](Connection& connection) {
    Session& session = connection.session;
    if (!filter.matches(session)) return;
    ++killing->killed;
    if (session.public_id == caller) return connection.close_after_output();  // its reply goes first
    if (!session.blocked) return connection.close_now();
    ++killing->left;
    session.blocked->unblock(false, [&worker, id = session.id, finish](bool) {
      if (Connection* const victim = worker.clients().find(id)) victim->close_now();
      finish();
    });
  });
  finish();
}

ClientAction parse_client_action(ClientHost& host, uint64_t caller, const Texts& request) {
  if (request.empty()) return {};
  const std::string& verb = request[0];
  const std::vector<std::string_view> words(request.begin() + 1, request.end());
  if (const bool lists = verb == "list"; lists || verb == "kill") {
    Result<ClientFilter> parsed =
        ClientFilter::parse(words, host, caller, lists ? ClientFilter::Purpose::kList : ClientFilter::Purpose::kKill);
    if (!parsed) return {};
    return [lists, caller, filter = std::move(*parsed)](Worker& worker, const TakeClientRows& answer) {
      lists ? list_clients(worker, filter, answer) : kill_clients(worker, filter, caller, answer);
    };
  }
  const int64_t number = words.empty() ? 0 : resp::parse_integer(words[0]).value_or(0);
  if (verb == "unblock") {
    return [number, with_error = request.back() == "error"](Worker& worker, const TakeClientRows& answer) {
      Connection* const connection = worker.clients().find_by_public_id(static_cast<uint64_t>(number));
      if (connection == nullptr || !connection->session.blocked) return answer({});
      connection->session.blocked->unblock(with_error, [answer](bool waited) { answer(Rows(waited ? 1 : 0)); });
    };
  }
  if (verb != "pause" && verb != "unpause") return {};
  const int64_t now_ms = host.turn().monotonic_now_ms();
  const int64_t until_ms = verb == "pause" ? now_ms + std::min(number, INT64_MAX - now_ms) : 0;
  return [until_ms, all = request.back() == "all"](Worker& worker, const TakeClientRows& answer) {
    worker.clients().pause(until_ms, all);
    answer({});
  };
}

}  // namespace

void survey_clients(Worker& home, uint64_t caller, const Texts& request, const TakeClientRows& done) {
  const ClientAction action = parse_client_action(home.host(), caller, request);
  if (!action) return done({});
  // Only `home` touches it.
  struct Answers {
    TakeClientRows done;
    unsigned left;
    Rows rows;
  };
  const auto all = std::make_shared<Answers>(Answers{done, home.host().workers()});
  for (unsigned i = 0; i < home.host().workers(); ++i) {
    home.post(i, [action, all, to = home.index()](Worker& worker) {
      action(worker, [all, to, &worker](Rows part) {
        worker.post(to, [all, rows = std::move(part)](Worker&) mutable {
          std::ranges::move(rows, std::back_inserter(all->rows));
          if (--all->left == 0) all->done(std::move(all->rows));
        });
      });
    });
  }
}

}  // namespace capstan::health
