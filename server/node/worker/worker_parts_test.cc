// The parts of a worker, without a node: the tests turn the loop themselves.
#include <poll.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <boost/test/unit_test.hpp>
#include <future>
#include <numeric>

#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/client/monitor_feed.h"
#include "server/node/peer_requests.h"
#include "server/node/worker/peer_outbox.h"
#include "server/node/worker/publication_relay.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(worker_parts_test)

namespace {

std::string bulk_array(std::initializer_list<std::string_view> words) {
  resp::OutputBuffer out;
  resp::Writer writer(out, resp::Protocol::kResp2);
  writer.array(words.size());
  for (const std::string_view word : words) writer.bulk(word);
  return std::string(out.view());
}

struct TwoMailboxes {
  struct Receiver {
    void command(const ForwardedCommand&, std::span<const std::string_view>) { BOOST_FAIL("unexpected command"); }
    void reply(const ForwardedReply&, std::string_view) { BOOST_FAIL("unexpected reply"); }
    void task(std::unique_ptr<Task>&) { BOOST_FAIL("unexpected task"); }
    void action(Action& action) { action(); }
  };

  void send_number(int number, lmdb_store::Position written = 0, bool needs_sync = false) {
    sender.post(1, [this, number] { numbers.push_back(number); });
    sender.send(written, needs_sync);
  }
  const std::vector<int>& received() {
    receiver.receive([](Batch& batch) { Batch::Reader(batch).visit(Receiver()); });
    return numbers;
  }
  bool woken() const {
    pollfd state{receiver.wake_descriptor(), POLLIN, 0};
    return poll(&state, 1, 0) == 1;
  }

  std::array<Mailbox*, 2> all{};
  Mailbox sender{0, all};
  Mailbox receiver{1, all};
  std::vector<int> numbers;
};

// The client's end of a socket pair.
struct TestClient {
  explicit TestClient(ClientHost& host) {
    int ends[2];
    BOOST_REQUIRE(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends) == 0);
    descriptor = ends[0];
    connection = host.clients().add(ends[1]);
  }
  TestClient(const TestClient&) = delete;
  ~TestClient() { close(descriptor); }

  std::string received() const {
    char bytes[4096];
    return {bytes, static_cast<size_t>(std::max<ssize_t>(read(descriptor, bytes, sizeof bytes), 0))};
  }

  int descriptor;
  Connection* connection;
};

struct TwoHosts {
  ClientHost make_host(unsigned index) {
    auto settings = std::make_shared<Settings>();
    settings->max_clients = 3;
    return {shared, index, base.get(), settings, outbox};
  }
  // Enough loop iterations for a message to the other worker and its answer.
  void turn() {
    event_base_loop(base.get(), EVLOOP_ONCE | EVLOOP_NONBLOCK);
    for (ClientHost* const host : {&first, &second, &first, &second}) {
      host->clients().process_received();
      host->receive_batches();
      host->clients().resume_connections();
      host->mailbox().run_posted();
      host->clients().send(0, false, 1);
      host->mailbox().send(0, false);
      host->clients().free_retired();
    }
  }
  std::string ask(const TestClient& client, const std::string& command) {
    const std::string line = command + "\r\n";
    BOOST_REQUIRE(write(client.descriptor, line.data(), line.size()) == std::ssize(line));
    turn();
    return client.received();
  }

  std::unique_ptr<event_base, void (*)(event_base*)> base{event_base_new(), &event_base_free};
  SharedClientState shared{nullptr, 2};
  PeerStates peers{{"n0", "n1", "n2"}};
  PeerOutbox outbox{peers};
  ClientHost first = make_host(0);
  ClientHost second = make_host(1);
};

// This node, n0, with a relay and a link to n1.
struct Relaying : TwoHosts {
  Relaying() {
    shared.set_remote_subscribers(relay);
    set_link(true);
  }
  void set_link(bool up) {
    peers.set_connected(1, up);
    relay.link_changed(1);
  }
  void receive(std::initializer_list<std::string_view> words) { BOOST_REQUIRE(relay.receive(1, words).ok()); }
  void listen_to_news() {
    receive({"pubsub", "1", "begin"});
    receive({"pubsub", "1", "add", "0", "news"});
    receive({"pubsub", "1", "end"});
  }
  PendingDelivery publish(std::string_view channel, std::string_view message = "text") {
    const Publication publication{channel, message};
    return first.pubsub().publish({&publication, 1}, PubSub::Reach::kCluster).pending;
  }
  std::string sent() {
    relay.flush();
    std::string all;
    outbox.flush([&all](unsigned, cluster::Lanes& messages) { all += messages.ordered.tail().view(); });
    return all;
  }
  bool has_sent(std::string_view word) { return sent().find("\r\n" + std::string(word) + "\r\n") != std::string::npos; }
  void confirm_all(std::string_view report = "") {
    const std::string messages = sent();
    const size_t begin = messages.rfind('\n', messages.size() - 2) + 1;
    receive(
        {"pubsub", "1", "confirmed", std::string_view(messages).substr(begin, messages.size() - 2 - begin), report});
  }

  PublicationRelay relay{first, peers, outbox};
};

struct FourNodes {
  using Lane = PeerOutbox::Lane;
  using Sent = std::map<std::pair<unsigned, Lane>, std::string>;

  Sent flush() {
    Sent sent;
    outbox.flush([&sent](unsigned node, cluster::Lanes& messages) {
      if (!messages.urgent.empty()) sent[{node, Lane::kUrgent}] = messages.urgent.view();
      if (!messages.ordered.empty()) sent[{node, Lane::kOrdered}] = messages.ordered.tail().view();
    });
    return sent;
  }

  PeerStates peers{{"n0", "n1", "n2", "n3"}};
  PeerOutbox outbox{peers};
};

}  // namespace

// ---- CommandStats

BOOST_AUTO_TEST_CASE(stats_count_calls_and_failures_until_reset) {
  Figures figures;
  CommandStats stats(2, figures);
  stats.count_command(1, 500, "+OK\r\n");
  stats.count_command(1, 1500, "-WRONGTYPE not a list\r\n");
  const CommandCounters& command = stats.command(1);
  BOOST_TEST(command.calls == 2u);
  BOOST_TEST(command.failed == 1u);
  BOOST_TEST(command.nanoseconds == 2000u);
  BOOST_TEST((stats.errors() == ErrorCounts{{"WRONGTYPE", 1}}));
  stats.reset();
  BOOST_TEST(command.calls == 0u);
  BOOST_TEST(stats.errors().empty());
}

BOOST_AUTO_TEST_CASE(stats_keep_a_bounded_number_of_error_codes) {
  Figures figures;
  CommandStats stats(1, figures);
  for (int i = 0; i < 400; ++i) stats.count_error("-E" + std::to_string(i % 200) + "\r\n");
  BOOST_TEST(stats.errors().size() == 128u);
  BOOST_TEST(stats.errors().at("E0") == 2u);
  BOOST_TEST(figures["total_error_replies"] == 400u);
}

BOOST_AUTO_TEST_CASE(stats_thresholds_are_independent_and_do_not_overflow) {
  Figures figures;
  CommandStats stats(1, figures);
  stats.set_thresholds(10, 1);
  BOOST_TEST(!stats.reaches_any_threshold(9999));
  BOOST_TEST(stats.reaches_slow_log(10'000));
  BOOST_TEST(!stats.reaches_latency_monitor(999'999));
  stats.set_thresholds(-1, 1);
  BOOST_TEST(stats.reaches_any_threshold(1'000'000));
  BOOST_TEST(!stats.reaches_slow_log(1'000'000));
  stats.set_thresholds(INT64_MAX, INT64_MAX);
  BOOST_TEST(!stats.reaches_any_threshold(INT64_MAX / 2));
}

// ---- Mailbox

BOOST_FIXTURE_TEST_CASE(an_action_posted_by_an_action_waits_for_the_next_iteration, TwoMailboxes) {
  sender.post(0, [this] { sender.post(0, [this] { numbers.push_back(1); }); });
  sender.run_posted();
  BOOST_TEST(numbers.empty());
  BOOST_TEST(sender.has_work());
  sender.run_posted();
  BOOST_TEST(numbers.size() == 1u);
  BOOST_TEST(!sender.has_work());
}

// A worker's tick would hide a lost wake-up, so these loops have none.
BOOST_FIXTURE_TEST_CASE(every_batch_wakes_a_receiver_that_watches_edges, TwoMailboxes) {
  constexpr int kRounds = 20'000;
  constexpr int kPatienceMs = 60'000;
  const auto play = [](Mailbox& own, unsigned other) {
    const int poller = epoll_create1(0);
    epoll_event event{.events = EPOLLIN | EPOLLET, .data = {}};
    epoll_ctl(poller, EPOLL_CTL_ADD, own.wake_descriptor(), &event);
    const auto serve = [&] {
      own.post(other, [] {});
      own.send(0, false);
    };
    if (other == 1) serve();
    int received = 0;
    while (received < kRounds && (!own.begin_sleep() || epoll_wait(poller, &event, 1, kPatienceMs) != 0)) {
      own.end_sleep();
      own.receive([&](Batch& batch) {
        Batch::Reader(batch).visit(Receiver());
        if (++received < kRounds || other == 0) serve();
      });
    }
    close(poller);
    return received;
  };
  std::future<int> second = std::async(std::launch::async, play, std::ref(receiver), 0);
  BOOST_TEST(play(sender, 1) == kRounds);
  BOOST_TEST(second.get() == kRounds);
}

BOOST_FIXTURE_TEST_CASE(no_batch_overtakes_one_that_waits_for_a_sync, TwoMailboxes) {
  send_number(1, 100, true);
  send_number(2, 100, false);
  sender.release(99);
  BOOST_TEST(received().empty());
  BOOST_TEST(!sender.has_work());
  sender.release(100);
  BOOST_TEST((received() == std::vector{1, 2}));
}

BOOST_FIXTURE_TEST_CASE(a_full_queue_loses_and_reorders_nothing, TwoMailboxes) {
  std::vector<int> expected(100);
  std::iota(expected.begin(), expected.end(), 0);
  for (const bool needs_sync : {false, true}) {
    numbers.clear();
    for (const int number : expected) send_number(number, 1, needs_sync);
    sender.release(1);
    BOOST_TEST(received().size() < expected.size());
    BOOST_TEST(sender.has_work());
    sender.release(1);
    sender.send(1, false);
    BOOST_TEST(received() == expected);
    BOOST_TEST(!sender.has_work());
  }
}

BOOST_FIXTURE_TEST_CASE(a_batch_prevents_sleep_or_wakes_the_receiver, TwoMailboxes) {
  send_number(1);
  BOOST_TEST(!woken());
  BOOST_TEST(!receiver.begin_sleep());
  receiver.end_sleep();
  received();
  BOOST_TEST(receiver.begin_sleep());
  send_number(2);
  BOOST_TEST(woken());
}

// ---- ClientSet

BOOST_FIXTURE_TEST_CASE(maxclients_counts_the_clients_of_all_workers, TwoHosts) {
  const TestClient a(first), b(first), c(second), refused(second);
  BOOST_TEST(ask(refused, "PING") == "-ERR max number of clients reached\r\n");
  const uint64_t id = a.connection->session.id;
  BOOST_TEST(first.clients().find(id) == a.connection);
  a.connection->close_now();
  BOOST_TEST(!first.clients().find(id));
  BOOST_TEST(ask(TestClient(second), "PING") == "+PONG\r\n");
}

BOOST_FIXTURE_TEST_CASE(output_waits_for_the_sync_of_its_iteration, TwoHosts) {
  const TestClient client(first);
  client.connection->push("+one\r\n");
  first.clients().send(10, true, 1);
  client.connection->push("+two\r\n");
  first.clients().send(20, true, 1);
  first.clients().release({9});
  BOOST_TEST(client.received() == "");
  first.clients().release({19});
  BOOST_TEST(client.received() == "+one\r\n");
  first.clients().release({20});
  BOOST_TEST(client.received() == "+two\r\n");
}

BOOST_FIXTURE_TEST_CASE(the_longer_of_two_pauses_holds, TwoHosts) {
  const TestClient client(first);
  first.clients().pause(200, true);
  first.clients().pause(100, true);
  first.clients().tick(199);
  BOOST_TEST(ask(client, "PING") == "");
  first.clients().tick(200);
  turn();
  BOOST_TEST(client.received() == "+PONG\r\n");
}

// ---- CommandChecks and CommandCache

BOOST_FIXTURE_TEST_CASE(a_rejected_command_aborts_the_transaction, TwoHosts) {
  const TestClient client(first);
  for (const auto& [command, error] :
       {std::pair("NOSUCH", "-ERR unknown command"),
        {"GET", "-ERR wrong number"},
        {"CLIENT NOSUCH", "-ERR unknown subcommand"},
        {"CONSISTENCY LOCAL GET k CONSISTENCY LOCAL", "-ERR CONSISTENCY is given twice"}}) {
    BOOST_TEST(ask(client, "MULTI\r\nGET k") == "+OK\r\n+QUEUED\r\n");
    BOOST_TEST(ask(client, command).starts_with(error), command);
    BOOST_TEST(ask(client, "EXEC").starts_with("-EXECABORT"));
  }
  BOOST_TEST(first.stats().errors().at("ERR") == 4u);
}

BOOST_AUTO_TEST_CASE(names_that_share_a_cache_slot_are_told_apart) {
  CommandCache cache;
  for (const std::string_view name : {"HGET", "HGET", "HSET", "HXET", "HGET", "", "ZREVRANGEBYSCORE"}) {
    BOOST_TEST(cache.look_up(name) == find_command(name));
  }
}

// ---- PubSub and MonitorFeed

BOOST_FIXTURE_TEST_CASE(a_publication_reaches_and_counts_the_subscribers_of_all_workers, TwoHosts) {
  const TestClient by_name(first), by_pattern(second);
  first.pubsub().subscribe(*by_name.connection, TopicKind::kChannel, "news");
  second.pubsub().subscribe(*by_pattern.connection, TopicKind::kPattern, "n*");
  const Publication publication{"news", "hello"};
  const PendingDelivery delivery = first.pubsub().publish({&publication, 1}, PubSub::Reach::kNode).pending;
  BOOST_TEST(!delivery->done);
  turn();
  BOOST_TEST((delivery->done && delivery->receivers == 2));
  BOOST_TEST(by_name.received() == bulk_array({"message", "news", "hello"}));
  BOOST_TEST(by_pattern.received() == bulk_array({"pmessage", "n*", "news", "hello"}));
  BOOST_TEST(first.pubsub().others_subscribe());
  by_pattern.connection->close_now();
  turn();
  BOOST_TEST(!first.pubsub().others_subscribe());
}

BOOST_FIXTURE_TEST_CASE(subscribers_of_a_worker_that_lags_too_far_are_closed, TwoHosts) {
  const TestClient client(second);
  second.pubsub().subscribe(*client.connection, TopicKind::kChannel, "news");
  const uint64_t id = client.connection->session.id;
  const std::string message(1 << 20, 'm');
  const Publication publication{"other", message};
  int queued = 0;
  while (first.pubsub().publish({&publication, 1}, PubSub::Reach::kNode).pending) BOOST_REQUIRE(++queued < 100);
  turn();
  turn();
  BOOST_TEST(!second.clients().find(id));
}

BOOST_FIXTURE_TEST_CASE(a_monitor_sees_other_workers_until_it_closes, TwoHosts) {
  const TestClient client(first), monitor(second);
  second.monitors().add(*monitor.connection);
  second.monitors().add(*monitor.connection);
  turn();
  ask(client, "ECHO hello");
  BOOST_TEST(monitor.received().ends_with("\"ECHO\" \"hello\"\r\n"));
  monitor.connection->close_now();
  turn();
  BOOST_TEST(first.flags() == 0u);
}

BOOST_FIXTURE_TEST_CASE(a_monitor_sees_no_command_from_before_it_began, TwoHosts) {
  const TestClient early(second), late(second);
  second.monitors().add(*early.connection);
  turn();
  first.monitors().send("+line\r\n");
  second.monitors().add(*late.connection);
  turn();
  turn();
  BOOST_TEST(early.received() == "+line\r\n");
  BOOST_TEST(late.received() == "");
}

// ---- PublicationRelay and ConfirmationWindow

BOOST_FIXTURE_TEST_CASE(a_publication_from_another_node_is_not_sent_on, Relaying) {
  const TestClient client(second);
  second.pubsub().subscribe(*client.connection, TopicKind::kChannel, "news");
  sent();
  receive({"publish", "1", "0", "news", "incoming"});
  receive({"pubsub", "1", "confirm", "7"});
  BOOST_TEST(sent() == "");
  turn();
  BOOST_TEST(client.received() == bulk_array({"message", "news", "incoming"}));
  BOOST_TEST(sent() == bulk_array({"pubsub", "1", "confirmed", "7", "\x01"}));
}

BOOST_FIXTURE_TEST_CASE(a_node_gets_everything_until_it_has_listed_its_topics, Relaying) {
  publish("other");
  BOOST_TEST(has_sent("other"));
  listen_to_news();
  BOOST_TEST(!publish("other"));
  BOOST_TEST(sent() == "");
  const PendingDelivery delivery = publish("news");
  BOOST_TEST(!delivery->done);
  confirm_all();
  BOOST_TEST(delivery->done);
}

BOOST_FIXTURE_TEST_CASE(a_report_corrects_the_announced_number_of_subscribers, Relaying) {
  listen_to_news();
  receive({"pubsub", "1", "add", "0", "news", "3"});
  BOOST_TEST(first.pubsub().count_receivers("news", false) == 3u);
  const PendingDelivery reported = publish("news");
  confirm_all("\x05");
  BOOST_TEST((reported->done && reported->receivers == 5));
  const PendingDelivery to_earlier_release = publish("news");
  confirm_all();
  BOOST_TEST((to_earlier_release->done && to_earlier_release->receivers == 3));
  const PendingDelivery lost = publish("news");
  set_link(false);
  BOOST_TEST((lost->done && lost->receivers == 0));
  BOOST_TEST(first.pubsub().count_receivers("news", false) == 0u);
}

BOOST_FIXTURE_TEST_CASE(only_unconfirmed_publications_are_missed_with_a_link, Relaying) {
  listen_to_news();
  for (const bool confirmed : {true, false}) {
    const PendingDelivery delivery = publish("news");
    if (confirmed) confirm_all();
    set_link(false);
    BOOST_TEST(delivery->done);
    sent();
    set_link(true);
    BOOST_TEST(has_sent("missed") == !confirmed);
  }
}

BOOST_FIXTURE_TEST_CASE(a_topic_that_arrives_late_is_told_what_it_may_have_missed, Relaying) {
  listen_to_news();
  publish("early");
  receive({"pubsub", "1", "add", "0", "quiet"});
  BOOST_TEST(!has_sent("missed"));
  receive({"pubsub", "1", "add", "0", "early"});
  BOOST_TEST(has_sent("missed"));
}

BOOST_FIXTURE_TEST_CASE(malformed_messages_about_topics_are_refused, Relaying) {
  using Words = std::vector<std::string_view>;
  for (const Words& words : {Words{"pubsub", "1"}, Words{"pubsub", "1", "add", "3", "x"},
                             Words{"pubsub", "1", "missed", "0", "x", "-1"}, Words{"pubsub", "1", "confirm", "x"},
                             Words{"pubsub", "1", "via", "n1"}, Words{"publish", "1", "2", "a", "b"}}) {
    BOOST_TEST(!relay.receive(1, words).ok());
  }
}

BOOST_AUTO_TEST_CASE(a_silent_node_is_given_up_in_two_steps) {
  ConfirmationWindow window;
  PendingDelivery small, large, subscription;
  window.add_sent(100);
  window.await_publication(small);
  window.add_sent(ConfirmationWindow::kWindowBytes);
  window.await_publication(large);
  window.await_subscription(subscription);
  for (unsigned ticks = 1; ticks <= ConfirmationWindow::kStuckTicks; ++ticks) {
    BOOST_TEST(window.has_room());
    window.tick();
    BOOST_TEST(small->done == (ticks >= ConfirmationWindow::kLaggingTicks));
    BOOST_TEST(subscription->done == small->done);
    BOOST_TEST(large->done == (ticks == ConfirmationWindow::kStuckTicks));
  }
  BOOST_TEST(!window.has_room());
  window.confirm(100);
  BOOST_TEST(window.has_room());
}

// ---- PeerOutbox

BOOST_FIXTURE_TEST_CASE(only_unordered_raft_messages_take_the_urgent_lane, FourNodes) {
  consensus::Message message;
  outbox.send_raft("n1", 0, message);
  message.ordered = true;
  outbox.send_raft("n2", 0, message);
  outbox.send_raft("unknown", 0, message);
  const Sent sent = flush();
  BOOST_TEST(sent.size() == 2u);
  BOOST_TEST(sent.contains({1, Lane::kUrgent}));
  BOOST_TEST(sent.contains({2, Lane::kOrdered}));
}

BOOST_FIXTURE_TEST_CASE(a_transfer_needs_a_connected_leader, FourNodes) {
  BOOST_TEST(!outbox.request_transfer("n1", 7, "n2"));
  peers.set_connected(1, true);
  BOOST_TEST(outbox.request_transfer("n1", 7, "n2"));
  BOOST_TEST((flush() == Sent{{{1, Lane::kOrdered}, bulk_array({"transfer", "1", "7", "n2"})}}));
}

namespace {

struct RequestTable {
  PeerRequest& add(std::set<std::string> nodes, int64_t deadline_ms = 100) {
    const auto done = [this](const PeerRequest& request) { finished.push_back(request.answers); };
    return requests.add({"poll", deadline_ms, done, {}, std::move(nodes)});
  }

  using Finished = std::vector<PeerRequest::Answers>;
  PeerRequests requests{UINT64_MAX};
  Finished finished;
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(a_request_takes_one_answer_from_each_asked_node, RequestTable) {
  const uint64_t id = add({"n1", "n2"}).id;
  requests.take_answer("poll", id, "n1", "first");
  requests.take_answer("poll", id, "n1", "repeated");
  requests.take_answer("poll", id, "n3", "not asked");
  requests.take_answer("poll", id + 1, "n2", "another id");
  requests.take_answer("role", id, "n2", "another type");
  BOOST_TEST((finished.empty() && requests.count("poll") == 1 && requests.count("role") == 0));
  requests.take_answer("poll", id, "n2", "second");
  requests.take_answer("poll", id, "n2", "late");
  BOOST_TEST((finished == Finished{{{"n1", "first"}, {"n2", "second"}}} && requests.count("poll") == 0));
}

BOOST_FIXTURE_TEST_CASE(a_request_ends_at_its_deadline_or_when_its_check_fails, RequestTable) {
  add({"n1"}, 200).check = [](PeerRequest&) { return false; };
  requests.take_answer("poll", add({"n1", "n2"}).id, "n1", "only");
  requests.tick(99);
  BOOST_TEST((finished == Finished(1)));
  requests.tick(100);
  BOOST_TEST((finished == Finished{{}, {{"n1", "only"}}}));
}

BOOST_FIXTURE_TEST_CASE(a_check_may_finish_its_own_request_and_the_next, RequestTable) {
  add({"n1"}).check = [this](PeerRequest& request) {
    const uint64_t id = request.id;
    for (const uint64_t each : {id, id + 1}) requests.take_answer("poll", each, "n1", "at once");
    return false;
  };
  add({"n1"});
  add({"n1"}, 0);
  requests.tick(0);
  BOOST_TEST((finished == Finished{{{"n1", "at once"}}, {{"n1", "at once"}}, {}}));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
