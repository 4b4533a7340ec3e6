// One connection sends a random pipeline with mixed levels, messages, IDs and scans, on lists of its own. Meanwhile a
// subscriber and readers on all nodes watch in which order its effects appear. A request's position in the pipeline is
// the value that it pushes or publishes.
#include <algorithm>
#include <map>
#include <set>

#include "resp/reply_items.h"
#include "server/shard/shard.h"
#include "simulation/connections/scenarios.h"
#include "simulation/simulation_checks.h"

namespace capstan::scenarios {
namespace {

class MixedPipeline {
 public:
  MixedPipeline(Actor& actor, std::string order) : actor_(actor), order_(std::move(order)) {}

  void play() {
    if (!set_up()) return;
    const double strong_share = std::array{1.0, 0.9, 0.5, 0.2}[random_.below(4)];
    for (int64_t bursts = random_.between(1, 3); bursts > 0; --bursts) {
      for (int64_t left = random_.between(4, 20); left > 0; --left) send_any(strong_share);
      if (random_.chance(0.5)) delay_a_link();
      for (int64_t looks = random_.between(0, 3); looks > 0; --looks) look();
    }
    while (!*requests_.back().reply && !actor_.is_cancelled()) look();
    const size_t heard_at_the_end = subscriber_.pushes.size();
    look();
    // A request that fails leaves a gap.
    const bool has_gap = writer_.had_error || std::ranges::any_of(requests_, [](const Request& each) {
                           return !*each.reply || (each.answer().failed() && !each.answer().connection_lost);
                         });
    if (!has_gap) {
      check_replies();
      check_effects(heard_at_the_end);
    }
    repeat_ids();
    check_at_most_once();
  }

 private:
  static constexpr size_t kKeys = 6;  // the first two share a slot
  using Positions = std::set<size_t>;

  // The first three push to a list, and the second to fourth publish.
  enum class Kind : uint8_t { kPush, kBlock, kScript, kPublish, kLength, kExists, kDbsize, kScan };
  struct Request {
    Kind kind;
    size_t key;
    size_t other_key;  // of kExists, and the undeclared key that half of the scripts read
    Consistency consistency;
    Actor::Commands commands = {};
    const Actor::Future* reply = nullptr;

    bool writes() const { return kind <= Kind::kScript; }
    bool publishes() const { return kind >= Kind::kBlock && kind <= Kind::kPublish; }
    bool has_publish_command() const { return kind == Kind::kBlock || kind == Kind::kPublish; }
    bool is_strong() const { return consistency.level == Level::kStrong; }
    // The two verbs tell the notifications of a key apart.
    std::string verb() const { return consistency.level == Level::kLocal ? "lpush" : "rpush"; }
    const SimulatedReply& answer() const { return reply->value(); }
  };
  // The first two members are known before the reads for the next two begin. nullopt: a read has failed.
  struct Sight {
    Positions shown;
    size_t pushes = 0;
    std::optional<Positions> at_strong = {};
    std::optional<Positions> on_any_node = {};
    size_t pushes_after_strong = 0;
  };

  // ---- requests

  Actor::Client& connect(const SimulatedNode& node) {
    Actor::Client& client = actor_.connect(node);
    client.database = static_cast<Database>(actor_.number());
    return client;
  }
  Actor::Client& connect() { return connect(actor_.cluster().any_node(random_)); }
  std::string key(size_t index) const { return (index < 2 ? '{' + prefix_ + '}' : prefix_) + std::to_string(index); }

  bool set_up() {
    for (const SimulatedNode& node : actor_.cluster().nodes()) local_readers_.push_back(&connect(node));
    subscriber_.subscribes = true;
    const SimulatedReply size = actor_.call(writer_, {"dbsize"});
    if (size.failed()) return false;
    older_keys_ = number_in(size);
    return !actor_.call(writer_, {"consistency", "order", order_}).failed() &&
           !actor_.call(subscriber_, {"psubscribe", '*' + prefix_ + '*'}).failed();
  }

  Actor::Commands commands_of(const Request& request, const std::string& value) const {
    constexpr const char* kScript =
        "redis.call('llen', ARGV[4]) redis.call('publish', ARGV[1], ARGV[2]) "
        "return redis.call(ARGV[3], KEYS[1], ARGV[2])";
    const CommandWords push{request.verb(), key(request.key), value};
    const CommandWords publish{"publish", channel_, value};
    switch (request.kind) {
      case Kind::kPush:
        return {push};
      case Kind::kBlock:
        return {push, publish};
      case Kind::kScript:
        return {{"eval", kScript, "1", push[1], channel_, value, push[0],
                 request.other_key % 2 == 0 ? push[1] : key(request.other_key)}};
      case Kind::kPublish:
        return {publish};
      case Kind::kLength:
        return {CommandWords{"llen", push[1]}};
      case Kind::kExists:
        return {{"exists", push[1], key(request.other_key)}};
      case Kind::kDbsize:
        return {{"dbsize"}};
      case Kind::kScan:
        break;
    }
    return {{"scan", "0", "match", '*' + prefix_ + '*', "count", "100000"}};
  }

  void send_any(double strong_share) {
    using enum Kind;
    constexpr Kind kUsual[] = {kPush, kPush, kPush, kPush, kPush, kLength, kLength, kPublish};
    constexpr Kind kRare[] = {kBlock, kBlock, kScript, kScript, kExists, kExists, kDbsize, kScan};
    Request request{(random_.chance(0.75) ? kUsual : kRare)[random_.below(8)], random_.below(kKeys),
                    random_.below(kKeys)};
    if (request.kind != kPublish && request.kind < kDbsize && !random_.chance(strong_share)) {
      request.consistency.level = random_.chance(0.5) ? Level::kEventual : Level::kLocal;
      request.consistency.session = random_.chance(0.2);
    } else if (request.writes() && random_.chance(0.15)) {
      request.consistency = actor_.new_id();
    }
    request.commands = commands_of(request, std::to_string(requests_.size()));
    request.reply = &actor_.send(writer_, request.commands, request.consistency);
    requests_.push_back(std::move(request));
  }

  void delay_a_link() {
    SimulatedCluster& cluster = actor_.cluster();
    const SimulatedNode& from = random_.chance(0.5) ? writer_.node : cluster.any_node(random_);
    cluster.stall_one_way(from, cluster.any_node(random_), 15 * consensus::kMillisecond);
  }

  // The repetitions are a pipeline too.
  void repeat_ids() {
    std::vector<const Request*> open;
    for (const Request& request : requests_) {
      if (request.consistency.id) open.push_back(&request);
    }
    for (; !open.empty() && !actor_.is_cancelled(); actor_.sleep(2)) {
      Actor::Client& client = connect();
      std::vector<std::pair<const Request*, const Actor::Future*>> repeated;
      for (const Request* const request : std::exchange(open, {}))
        repeated.emplace_back(request, &actor_.send(client, request->commands, request->consistency));
      for (const auto& [request, future] : repeated) {
        const SimulatedReply reply = actor_.await(*future);
        if (reply.refused() || reply.uncertain()) {
          open.push_back(request);
          continue;
        }
        const SimulatedReply& first = request->answer();
        expect(!reply.failed() && (first.failed() || number_in(first) == number_in(reply)),
               "a repeated pipeline gets its first replies", describe_commands(request->commands) + ": " + reply.bytes);
      }
    }
  }

  // ---- watching

  static size_t number_in(const SimulatedReply& reply) { return std::stoul(reply.bytes.substr(1)); }

  void send_reads(Actor::Client& reader, Level level, std::vector<const Actor::Future*>& reads) {
    for (size_t i = 0; i < kKeys; ++i)
      reads.push_back(&actor_.send(reader, {{"lrange", key(i), "0", "-1"}}, {{level}}));
  }

  std::optional<std::multiset<size_t>> await_values(const std::vector<const Actor::Future*>& reads) {
    std::optional<std::multiset<size_t>> values(std::in_place);
    for (const Actor::Future* const read : reads) {
      const SimulatedReply reply = actor_.await(*read);
      if (reply.failed()) values.reset();
      if (!values) continue;
      for (const std::string& value : array_elements(reply.bytes)) values->insert(std::stoul(value));
    }
    return values;
  }

  std::optional<Positions> await_positions(const std::vector<const Actor::Future*>& reads) {
    const std::optional<std::multiset<size_t>> values = await_values(reads);
    return values ? std::optional(Positions(values->begin(), values->end())) : std::nullopt;
  }

  void look() {
    std::vector<const Actor::Future*> first;
    std::vector<const Actor::Future*> strong;
    std::vector<const Actor::Future*> local;
    send_reads(*local_readers_[random_.below(local_readers_.size())], Level::kLocal, first);
    Sight sight{await_positions(first).value_or(Positions()), subscriber_.pushes.size()};
    if (!sights_.empty() && sight.pushes == sights_.back().pushes &&
        std::ranges::includes(sights_.back().shown, sight.shown))
      return actor_.sleep(1);
    send_reads(strong_reader_, Level::kStrong, strong);
    for (Actor::Client* const reader : local_readers_) send_reads(*reader, Level::kLocal, local);
    sight.at_strong = await_positions(strong);
    sight.pushes_after_strong = subscriber_.pushes.size();
    sight.on_any_node = await_positions(local);
    sights_.push_back(std::move(sight));
  }

  // ---- checks

  // Whether the effects of two requests keep their order (docs/reference/ordering.md, "Order within a connection").
  bool keeps_order(const Request& earlier, const Request& later) const {
    if (earlier.kind > Kind::kPublish || later.kind > Kind::kPublish) return false;
    const bool both_write = earlier.writes() && later.writes();
    const bool both_are_weak = !earlier.is_strong() && !later.is_strong();
    const bool share_a_shard = both_write && (earlier.key == later.key || (earlier.key < 2 && later.key < 2));
    if (order_ == "key") {
      return later.kind == Kind::kPublish ||
             (both_write && (earlier.is_strong() || earlier.key == later.key || (both_are_weak && share_a_shard)));
    }
    if (order_ == "connection" || share_a_shard) return true;
    if (order_ == "shard") return earlier.has_publish_command() || later.has_publish_command();
    return !both_are_weak || earlier.publishes() || later.publishes() || notifies_;
  }

  // A LOCAL read without SESSION may be stale. So may any weak request while an earlier write's node is out of reach.
  void check_replies() {
    std::array<size_t, kKeys> lengths = {};
    const auto keys = [&] { return kKeys - static_cast<size_t>(std::ranges::count(lengths, 0U)); };
    // In the order `key`, a read without keys may miss the keys that only weak writes have created.
    std::set<size_t> surely_seen;
    const auto is_right_count = [](size_t count, size_t least, size_t most) { return least <= count && count <= most; };
    std::vector<std::array<size_t, 3>> sizes;
    for (const Request& request : requests_) {
      lengths[request.key] += request.writes() ? 1 : 0;
      if (request.writes() && (request.is_strong() || order_ != "key")) surely_seen.insert(request.key);
      const SimulatedReply& reply = request.answer();
      if (reply.failed() || request.kind == Kind::kPublish) continue;
      const std::string details = "request " + std::to_string(&request - requests_.data());
      if (request.kind == Kind::kDbsize) {
        sizes.push_back({number_in(reply), surely_seen.size(), keys()});
      } else if (request.kind == Kind::kScan) {
        const std::vector<resp::Reply> page = resp::array_items(resp::first_reply(reply.bytes));
        const std::vector<std::string> found = array_elements(page.at(1).bytes);
        if (page[0].text == "0")
          expect(is_right_count(std::set(found.begin(), found.end()).size(), surely_seen.size(), keys()),
                 "SCAN sees exactly the earlier writes", details);
      } else {
        const size_t expected = request.kind != Kind::kExists ? lengths[request.key]
                                                              : std::min<size_t>(lengths[request.key], 1) +
                                                                    std::min<size_t>(lengths[request.other_key], 1);
        const bool may_pass = !request.writes() && request.consistency.level == Level::kLocal;
        const bool is_exact = request.is_strong() || (actor_.is_calm() && (!may_pass || request.consistency.session));
        expect(is_exact ? number_in(reply) == expected : number_in(reply) <= expected,
               "a request sees exactly the earlier writes to its keys", details);
      }
    }
    // A write of an earlier round may have arrived late.
    const SimulatedReply size = actor_.call(writer_, {"dbsize"});
    if (size.failed() || number_in(size) != older_keys_ + keys()) return;
    for (const auto& [counted, least, most] : sizes)
      expect(is_right_count(counted - older_keys_, least, most), "DBSIZE counts exactly the earlier writes",
             std::to_string(counted));
  }

  // Returns the request behind each push. A notification names no request, so it has one only if none is missing.
  std::vector<std::optional<size_t>> senders(bool has_all) const {
    std::vector<std::optional<size_t>> positions;
    std::map<std::pair<size_t, std::string>, size_t> next_write;
    for (const std::string& push : subscriber_.pushes) {
      const std::vector<std::string> words = array_elements(push);
      std::optional<size_t>& position = positions.emplace_back();
      if (words.at(2) == channel_) position = std::stoul(words.at(3));
      if (position || !has_all) continue;
      const auto index = static_cast<size_t>(words[2].back() - '0');
      const auto fits = [&](const Request& each) {
        return each.writes() && each.key == index && each.verb() == words[3];
      };
      size_t& next = next_write[{index, words.at(3)}];
      while (next < requests_.size() && !fits(requests_[next])) ++next;
      if (next < requests_.size()) position = next++;
    }
    return positions;
  }

  void check_effects(size_t heard_at_the_end) {
    const bool is_calm = actor_.is_calm() && !subscriber_.lost && !writer_.lost;
    const std::vector<std::optional<size_t>> heard = senders(is_calm);
    if (is_calm) {
      const auto messages = std::ranges::count_if(requests_, &Request::publishes) +
                            (notifies_ ? std::ranges::count_if(requests_, &Request::writes) : 0);
      expect(std::cmp_equal(heard_at_the_end, messages), "messages arrive before their replies", "");
    }
    std::string passed;
    for (size_t i = 0; i < heard.size(); ++i) {
      for (size_t j = i + 1; heard[i] && j < heard.size(); ++j) {
        if (heard[j] && *heard[j] < *heard[i] && keeps_order(requests_[*heard[j]], requests_[*heard[i]]))
          passed = pair(*heard[j], *heard[i]);
      }
    }
    expect(passed.empty(), "messages keep their order", passed);
    for (const Sight& sight : sights_) {
      const auto heard_then = std::span(heard).first(sight.pushes);
      for (const std::optional<size_t>& message : heard_then) {
        if (message) check_earlier_writes(sight, *message, "a message follows the earlier writes");
      }
      for (const size_t write : sight.shown) {
        check_earlier_writes(sight, write, "a write follows the earlier writes");
        if (is_calm && !requests_[write].is_strong()) check_earlier_messages(heard_then, write);
      }
      // Only the locks of a run hide its writes, and a new leader does not have them.
      if (!is_calm || !sight.at_strong || terms() != first_terms_) continue;
      for (const size_t write : *sight.at_strong)
        check_earlier_messages(std::span(heard).first(sight.pushes_after_strong), write);
    }
  }

  void check_earlier_messages(std::span<const std::optional<size_t>> heard, size_t write) {
    for (size_t i = 0; order_ != "key" && i < write; ++i) {
      if (!requests_[i].has_publish_command()) continue;
      expect(std::ranges::contains(heard, std::optional(i)), "no write shows before an earlier PUBLISH",
             pair(i, write));
    }
  }

  // Of the shards' current leaders.
  std::map<ShardId, consensus::Term> terms() const {
    std::map<ShardId, consensus::Term> terms;
    for (const SimulatedNode& node : actor_.cluster().nodes()) {
      if (!node.process) continue;
      for (const Shard* const shard : node.process->shards()) {
        if (shard->clustered() && shard->replica().leads()) terms[shard->id()] = shard->replica().raft().term();
      }
    }
    return terms;
  }

  // The request's own write counts too.
  void check_earlier_writes(const Sight& sight, size_t later, const std::string& promise) {
    std::optional<size_t> missing;
    for (size_t i = 0; i <= later; ++i) {
      const Request& earlier = requests_[i];
      if (!earlier.writes() || !keeps_order(earlier, requests_[later])) continue;
      const std::optional<Positions>& found = earlier.is_strong() ? sight.at_strong : sight.on_any_node;
      if (found && (earlier.is_strong() || actor_.is_calm()) && !found->contains(i)) missing = i;
    }
    expect(!missing, promise, missing ? pair(*missing, later) : "");
  }

  void check_at_most_once() {
    std::vector<const Actor::Future*> reads;
    send_reads(connect(), Level::kStrong, reads);
    const std::optional<std::multiset<size_t>> values = await_values(reads);
    const std::vector<std::optional<size_t>> heard = senders(false);
    for (size_t i = 0; values && i < requests_.size(); ++i) {
      const Request& request = requests_[i];
      const bool has_id = request.consistency.id.has_value();
      const size_t most = request.answer().refused() && !has_id ? 0 : 1;
      const size_t least = request.writes() && request.is_strong() && (has_id || !request.answer().failed()) ? 1 : 0;
      expect(values->count(i) >= least && values->count(i) <= most &&
                 std::cmp_less_equal(std::ranges::count(heard, std::optional(i)), most),
             "a request of a mix takes effect at most once", "request " + std::to_string(i));
    }
  }

  static std::string pair(size_t earlier, size_t later) {
    return "request " + std::to_string(later) + " has passed " + std::to_string(earlier);
  }

  void expect(bool holds, const std::string& promise, std::string details) {
    if (!holds) {
      details += " in the order " + order_ + " through " + writer_.node.name;
      for (const std::string& push : subscriber_.pushes) {
        const std::vector<std::string> words = array_elements(push);
        details += "\nheard " + words.at(2) + ' ' + words.at(3);
      }
      for (const Request& each : requests_) {
        details += '\n' + std::to_string(&each - requests_.data()) + ' ' + each.consistency.to_string() + ' ' +
                   describe_commands(each.commands) + ": " +
                   each.answer().bytes.substr(0, each.answer().bytes.find('\r'));
      }
    }
    actor_.expect(holds, promise, details);
  }

  Actor& actor_;
  Random& random_ = actor_.random();
  const std::string order_;
  const bool notifies_ = actor_.cluster().options().settings.notify_events != 0;
  const std::map<ShardId, consensus::Term> first_terms_ = terms();
  const std::string prefix_ = actor_.name("mixed") + ':';
  const std::string channel_ = prefix_ + "news";
  Actor::Client& writer_ = connect();
  Actor::Client& subscriber_ = connect();
  Actor::Client& strong_reader_ = connect();
  std::vector<Actor::Client*> local_readers_;  // by node
  size_t older_keys_ = 0;                      // in the actor's database
  std::vector<Request> requests_;
  std::vector<Sight> sights_;
};

}  // namespace

void mixes_keep_the_released_orders(Actor& actor) {
  MixedPipeline(actor, std::array{"connection", "connection", "strong", "shard"}[actor.random().below(4)]).play();
}

void mixes_keep_the_order_key(Actor& actor) { MixedPipeline(actor, "key").play(); }

}  // namespace capstan::scenarios
