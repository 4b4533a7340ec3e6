#include "simulation/operations/shape_workload.h"

#include <algorithm>

#include "resp/reply_items.h"
#include "server/process/log.h"

namespace capstan {
namespace {

constexpr size_t kManyValues = 40;
constexpr uint64_t kTags = 8;
constexpr size_t kPipelineDepth = 12;

CommandWords with_level(const std::string& level, const CommandWords& option, const CommandWords& command) {
  CommandWords words{"CONSISTENCY", level};
  words.insert(words.end(), option.begin(), option.end());
  words.insert(words.end(), command.begin(), command.end());
  return words;
}

// An integer, or the length of an array.
uint64_t count_in(const std::string& reply) {
  CHECK(reply.starts_with(':') || reply.starts_with('*'), reply);
  return std::stoull(reply.substr(1));
}

}  // namespace

// ---- requests

void ShapeWorkload::step(bool sends) {
  for (Client& client : clients_) {
    if (client.unanswered > 0 || (!sends && repeated_.empty()) || !random_.chance(0.2) || !connect(client)) continue;
    if (repeated_.empty() || (sends && random_.chance(0.8))) {
      send_burst(client);
    } else {
      for (Request* const request : std::exchange(repeated_, {})) send_request(client, *request);
    }
  }
}

bool ShapeWorkload::is_idle() const {
  return repeated_.empty() && helper_.unanswered == 0 &&
         std::ranges::all_of(clients_, [](const Client& client) { return client.unanswered == 0; });
}

bool ShapeWorkload::connect(Client& client) {
  if (client.node != nullptr) return true;
  const SimulatedNode& node = cluster_.any_node(random_);
  if (!node.process) return false;
  client.node = &node;
  client.id = ++last_client_;
  if (random_.chance(0.5)) send(client, {"AUTH", "app", "any"});
  cluster_.enter(node).submit({.client = client.id, .commands = {{"PING"}}}, [](const SimulatedReply&) {});
  node.process->listen(client.id, [&client](const SimulatedReply&) { client.node = nullptr; });
  return true;
}

// Most requests of a pipeline have the same level and option, so that they form runs.
void ShapeWorkload::send_burst(Client& client) {
  constexpr const char* kLevels[] = {"STRONG", "STRONG", "EVENTUAL", "LOCAL"};
  Request next;
  for (size_t left = random_.chance(0.2) ? kPipelineDepth : 1; left > 0; --left) {
    if (next.level.empty() || random_.chance(0.1)) {
      next.level = kLevels[random_.below(std::size(kLevels))];
      next.option = table_.options[random_.chance(0.3) ? 0 : random_.below(table_.options.size())];
      if (next.has_id()) next.level = "STRONG";
    }
    next.shape = &table_.shapes[random_.below(table_.shapes.size())];
    if (next.shape->has("strong") && next.level != "STRONG") continue;
    next.id = std::to_string(requests_.size());
    next.tags[0] = '{' + std::to_string(random_.below(kTags)) + '}';
    next.tags[1] = random_.chance(0.3) ? next.tags[0] : '{' + std::to_string(random_.below(kTags)) + '}';
    send_request(client, requests_.emplace_back(next));
  }
  send(client, {"CONSISTENCY", "TOKEN"}, [&client](const std::string& reply) {
    if (reply.starts_with('$')) client.token = resp::first_reply(reply).text;
  });
}

void ShapeWorkload::send_request(Client& client, Request& request) {
  log_info("request " + request.id + " through " + client.node->name + " on connection " + std::to_string(client.id) +
           ": " + request.shape->name + " at " + request.level);
  const auto prepare = [&](Client& sender, const CommandWords& words) {
    send(sender, with_level(request.level, {}, expand(request, words)),
         [&request](const std::string& reply) { request.is_prepared = !reply.starts_with('-'); });
  };
  if (request.result == Result::kOpen) {
    for (const CommandWords& words : request.shape->all("before")) prepare(client, words);
    for (const CommandWords& words : request.shape->all("beside")) {
      if (connect(helper_)) prepare(helper_, words);
    }
  }
  CommandWords option = expand(request, request.option);
  std::ranges::replace(option, std::string("$token"), client.token);
  if (!option.empty() && option.back().empty()) option.clear();
  const std::vector<CommandWords> commands = request.shape->all("send");
  const bool is_block = commands.size() > 1;
  if (is_block) send(client, {"MULTI"});
  for (size_t i = 0; is_block && i < commands.size(); ++i) send(client, expand(request, commands[i]));
  send(client, with_level(request.level, option, is_block ? CommandWords{"EXEC"} : expand(request, commands[0])),
       [this, &request](const std::string& reply) { note_reply(request, reply); });
  for (const CommandWords& words : request.shape->all("then")) send(client, expand(request, words));
}

void ShapeWorkload::send(Client& client, CommandWords words, OnReply on_reply) {
  ++client.unanswered;
  cluster_.enter(*client.node)
      .submit({.client = client.id, .commands = {std::move(words)}},
              [&client, done = std::move(on_reply)](const SimulatedReply& reply) {
                --client.unanswered;
                done(reply.bytes);
              });
}

CommandWords ShapeWorkload::expand(const Request& request, const CommandWords& words) const {
  const std::map<std::string, std::string> values{{"$id", request.id},
                                                  {"$a", request.tags[0] + 'a' + request.id},
                                                  {"$b", request.tags[1] + 'b' + request.id},
                                                  {"$hot", request.tags[0] + "hot"}};
  CommandWords expanded;
  for (const std::string& word : words) {
    const auto value = values.find(word);
    expanded.insert(expanded.end(), word == "$many" ? kManyValues : 1, value != values.end() ? value->second : word);
  }
  return expanded;
}

// ---- results

void ShapeWorkload::note_reply(Request& request, const std::string& reply) {
  request.replies += reply;
  log_info("request " + request.id + " gets " + reply.substr(0, reply.find('\r')));
  std::string_view error = reply.starts_with('-') ? std::string_view(reply) : std::string_view();
  if (reply.starts_with('*') && reply != "*-1\r\n") {
    const std::vector<resp::Reply> items = resp::array_items(resp::first_reply(reply));
    const auto failed = std::ranges::count_if(items, [](const resp::Reply& item) { return item.type == '-'; });
    findings_.expect(failed == 0 || std::cmp_equal(failed, items.size()), "no transaction is torn", reply);
    if (failed > 0) error = items[0].bytes;
  }
  const ErrorClass& kind = classify_reply(error);
  const bool was_unknown = request.result == Result::kUnknown;
  if (kind.effect != ErrorClass::Effect::kNone || (was_unknown && !error.empty())) {
    request.result = Result::kUnknown;  // a missed quorum hides whether the command found anything to do
  } else {
    const bool found_nothing = reply == "*-1\r\n" || reply == "$-1\r\n" || reply == ":0\r\n";
    request.result = error.empty() && !found_nothing ? Result::kApplied : Result::kRefused;
    acknowledged_ += request.result == Result::kApplied ? 1 : 0;
  }
  // The repetition of a WATCH would be another request.
  if (request.has_id() && kind.cause != ErrorClass::Cause::kRequest && request.shape->name != "watch")
    repeated_.push_back(&request);
}

void ShapeWorkload::check(const SimulatedNode& node, Database databases) {
  std::vector<std::vector<std::string>> reads(requests_.size());  // by request, and then by database and line
  size_t unanswered = 0;
  for (Database database = 0; database < databases; ++database) {
    const uint64_t reader = ++last_client_;
    for (size_t i = 0; i < requests_.size(); ++i) {
      for (const CommandWords& line : requests_[i].shape->lines) {
        if (line[0] != "effect" && line[0] != "keeps") continue;
        const CommandWords read = expand(requests_[i], {line.begin() + (line[0] == "effect" ? 2 : 1), line.end()});
        ++unanswered;
        cluster_.enter(node).submit({.client = reader, .commands = {read}, .database = database},
                                    [&, i](const SimulatedReply& reply) {
                                      --unanswered;
                                      reads[i].push_back(reply.bytes);
                                    });
      }
    }
    CHECK(cluster_.step_until([&] { return unanswered == 0; }), cluster_.describe());
  }
  for (size_t i = 0; i < requests_.size(); ++i) judge(requests_[i], i < first_kept_, reads[i]);
}

void ShapeWorkload::judge(const Request& request, bool may_be_lost, std::span<const std::string> reads) {
  const OperationsTable::Entry& shape = *request.shape;
  std::string details = shape.name + ' ' + request.id + " on " + request.tags[0] + request.tags[1] + " at " +
                        request.level + ' ' + (request.option.empty() ? "" : request.option[0]) + " got " +
                        request.replies + "and its effects are";
  for (const std::string& read : reads) details += ' ' + read.substr(0, read.find('\r'));
  const std::vector<CommandWords> effects = shape.all("effect");
  const bool is_split = shape.has("split") && request.level != "STRONG" && request.tags[0] != request.tags[1];
  size_t parts = 0;
  uint64_t kept = 0;
  for (auto read = reads.begin(); read != reads.end();) {
    size_t in_database = 0;
    for (const CommandWords& effect : effects) {
      const uint64_t count = count_in(*read++);
      findings_.expect(count == 0 || count == std::stoull(effect[0]), "a write takes effect at most once", details);
      in_database += count != 0 ? 1 : 0;
    }
    if (shape.has("keeps")) kept += count_in(*read++);
    findings_.expect(is_split || in_database % effects.size() == 0, "no transaction is torn", details);
    parts += in_database;
  }
  findings_.expect(parts <= effects.size() && kept <= 1, "a write takes effect at most once", details);
  if (request.result == Result::kRefused && !is_split)
    findings_.expect(parts == 0, "a refused write is absent", details);
  if (request.result == Result::kApplied) {
    ++findings_.checked[shape.name + " at " + request.level];
    ++findings_.checked["the option " + (request.option.empty() ? "" : request.option[0])];
  }
  if (may_be_lost) return;
  if (shape.has("keeps") && request.is_prepared) findings_.expect(kept == 1, "an acknowledged write is there", details);
  if (request.result == Result::kApplied)
    findings_.expect(parts == effects.size(), "an acknowledged write is there", details);
}

}  // namespace capstan
