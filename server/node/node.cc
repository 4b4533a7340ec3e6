#include "server/node/node.h"

#include <event2/event.h>
#include <netdb.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstring>

#include "lmdb-store/io/disk.h"
#include "server/client/client_set.h"
#include "server/config/config.h"
#include "server/config/descriptor_limit.h"
#include "server/execution/executor.h"
#include "server/http/listener.h"
#include "server/http/trace_exporter.h"
#include "server/node/layout_keeper.h"
#include "server/node/membership/map_startup.h"
#include "server/node/membership/release_check.h"
#include "server/node/membership/sole_founder.h"
#include "server/node/user_store.h"
#include "server/node/worker/shard_lifecycle.h"
#include "server/node/worker/worker.h"
#include "server/process/log.h"
#include "server/process/socket_group.h"
#include "server/shard/eviction/memory_budget.h"

namespace capstan {
namespace {

std::string random_hex(size_t digits) {
  std::string text;
  for (size_t i = 0; i < digits; ++i) text.push_back("0123456789abcdef"[current_platform().random_word() & 15]);
  return text;
}

// The workers share a port by SO_REUSEPORT. The first socket sets that only once it listens, so that it fails if
// another process has the port. Returns -1 and sets errno on failure.
int open_socket(const sockaddr* address, socklen_t size, int backlog, bool first) {
  const int family = address->sa_family;
  const int descriptor = socket(family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (descriptor < 0) return -1;
  const auto enable = [descriptor](int level, int option) {
    const int one = 1;
    setsockopt(descriptor, level, option, &one, sizeof one);
  };
  if (family != AF_UNIX) enable(SOL_SOCKET, SO_REUSEADDR);
  if (family == AF_INET6) enable(IPPROTO_IPV6, IPV6_V6ONLY);
  if (!first) enable(SOL_SOCKET, SO_REUSEPORT);
  if (bind(descriptor, address, size) == 0 && listen(descriptor, backlog) == 0) {
    if (family != AF_UNIX) enable(SOL_SOCKET, SO_REUSEPORT);
    return descriptor;
  }
  const int problem = errno;
  close(descriptor);
  errno = problem;
  return -1;
}

void on_signal(evutil_socket_t, short, void* argument) {
  auto* const node = static_cast<Node*>(argument);
  log_info("a signal asks to shut down");
  node->shut_down(node->worker(0), true);
}

void on_hangup(evutil_socket_t, short, void* argument) {
  auto* const node = static_cast<Node*>(argument);
  if (node->shutting_down()) return;
  if (node->peers() != nullptr) node->peers()->reload_secrets();
  node->tls_reloader().reload();
}

std::string ports_text(const Settings& settings) {
  std::string plain = "port " + std::to_string(settings.port);
  if (settings.tls_port == 0) return plain;
  return (settings.port == 0 ? "" : plain + " and ") + "TLS port " + std::to_string(settings.tls_port);
}

std::vector<std::string> node_names(const Settings& settings) {
  std::vector<std::string> names;
  if (!settings.cluster) return names;
  for (const cluster::Node& node : settings.cluster->all) names.push_back(node.name);
  return names;
}

}  // namespace

Node::Node(SettingsSnapshot settings, NodeEnvironment& environment)
    : environment_(environment),
      settings_(std::move(settings)),
      started_ms_(monotonic_ms()),
      run_id_(random_hex(40)),
      client_state_(this, settings_->io_threads),
      peer_states_(node_names(*settings_)),
      last_save_ms_(wall_ms()) {}

Node::~Node() {
  http_listeners_.clear();
  // The pools' jobs read and write the shards' environments; nobody waits for what they found.
  peers_.reset();
  flush_thread_.reset();
  read_pool_.reset();
  for (const auto& worker : workers_) {
    worker->completions().discard();
    worker->executor().clear();
  }
}

Result<std::unique_ptr<Node>> Node::open(SettingsSnapshot settings, NodeEnvironment& environment) {
  Result<SettingsSnapshot> complete = complete_cluster_settings(std::move(settings));
  if (!complete) return complete.error();
  if (const Result<> checked = check_peer_releases(**complete); !checked) return checked.error();
  std::unique_ptr<Node> node(new Node(std::move(*complete), environment));
  const Result<> started = node->start();
  if (!started) return started.error();
  return node;
}

// After a split or merge, the directive `shards` no longer counts.
Result<cluster::ShardLayout> Node::open_directory() {
  const bool clustered = settings_->cluster.has_value();
  const bool truncates = settings_->journal_damage == lmdb_store::JournalDamage::kTruncate;
  auto directory = DataDirectory::open(settings_->directory, {clustered, truncates && !clustered});
  if (!directory) return directory.error();
  directory_ = std::move(*directory);
  if (const Result<> permitted = check_sole_founder(*settings_); !permitted) return permitted.error();
  Result<cluster::ShardLayout> layout = load_layout(*settings_);
  if (!layout) return layout;
  const Result<> checked = layout->is_initial() ? directory_->expect_initial_shards(settings_->shards)
                                                : directory_->keep_shards(layout->slot_table()->open_ids());
  if (!checked) return checked.error();
  return layout;
}

Result<> Node::start() {
  const Result<cluster::ShardLayout> layout = open_directory();
  if (!layout) return layout.error();
  if (SettingsSnapshot limited = limit_clients(*settings_, layout->shards.size())) settings_ = std::move(limited);
  users_ = std::make_unique<UserStore>(*this);
  if (Result<> read = users_->open(); !read) return read;
  Result<std::unique_ptr<TraceExporter>> exporter = TraceExporter::start(*settings_);
  if (!exporter) return exporter.error();
  trace_exporter_ = std::move(*exporter);
  lmdb_store::Disk& disk = *current_platform().disk();
  disk.budget.set_reserve(settings_->disk_reserve);
  read_pool_ = environment_.make_read_pool(disk.pacer, settings_->read_threads);
  flush_thread_ = environment_.make_flush_thread();
  const ShardResources resources{*directory_, *read_pool_, *flush_thread_, std::make_shared<MemoryBudget>(),
                                 environment_};
  for (unsigned i = 0; i < settings_->io_threads; ++i) {
    workers_.push_back(std::make_unique<Worker>(*this, i, settings_, resources));
  }
  layouts_ = std::make_unique<LayoutKeeper>(*this, *layout);
  const auto first_layout = std::make_shared<const cluster::ShardLayout>(*layout);
  for (const auto& worker : workers_) worker->lifecycle().adopt_layout(first_layout);
  // The sockets first: a port that is taken should not cost a recovery.
  const Result<> listening = open_listeners();
  if (!listening) return listening.error();
  const Result<> opened = open_shards();
  if (!opened) return opened.error();
  if (Result<> recovered = open_journals(); !recovered) return recovered;
  directory_->record_stores();
  if (Result<> started = peers_ ? peers_->start() : Result<>(); !started) return started;
  users_->start();
  return remove_new_cluster_file(*settings_);
}

Result<> Node::open_shards() {
  // Shard 0 is created last, so a directory that has it has all shards.
  const std::vector<ShardId>& ids = slot_table().open_ids();
  for (auto id = ids.rbegin(); id != ids.rend(); ++id) {
    if (Result<> opened = owner(*id).lifecycle().open(*id); !opened) return opened;
  }
  if (!settings_->cluster) return {};
  Result<std::unique_ptr<Peers>> peers = Peers::open(*this, *settings_->cluster, settings_->directory + "/shards");
  if (!peers) return peers.error();
  peers_ = std::move(*peers);
  return {};
}

Result<> Node::open_journals() {
  lmdb_store::FileSystem& files = directory_->journal_files();
  lmdb_store::RecoveryOptions recovery_options;
  recovery_options.workers = workers();
  recovery_options.damage = settings_->journal_damage;
  for (const auto& worker : workers_) {
    for (const auto& shard : worker->executor().shards()) {
      recovery_options.contained = std::max(recovery_options.contained, shard->flushed_position());
    }
  }
  if (Result<> found = recovery_options.contained > 0 ? directory_->require_journal() : Result<>(); !found)
    return found;
  const Result<lmdb_store::JournalRecovery> recovery = lmdb_store::recover_journals(
      files, settings_->directory, recovery_options, [this](const lmdb_store::JournalEntry& entry) -> Result<> {
        Shard* const shard = owner(entry.shard).executor().shard(entry.shard);
        if (shard == nullptr && layouts_->layout().was_deleted(entry.shard)) return {};
        if (shard == nullptr) {
          return Error{ErrorCode::kInvalid, "the journal has entries of shard " + std::to_string(entry.shard) +
                                                ": start with as many shards as the data were written with"};
        }
        environment_.entry_replayed(entry.shard);
        return shard->replay(entry.type, entry.position, entry.payload);
      });
  if (!recovery) return recovery.error();
  recovery_ = *recovery;
  recovery_.cut |= directory_->lost_journal();
  for (const std::string& note : recovery.value().notes) log_warning(note);
  for (const auto& worker : workers_) {
    lmdb_store::JournalOptions options;
    options.segment_bytes = settings_->journal_segment_bytes;
    options.min_segment_bytes = settings_->journal_min_segment_bytes;
    options.pacer = {current_platform().disk(), &current_platform().disk()->pacer};
    options.on_event = [&worker = *worker] { worker.wake(); };
    if (lmdb_store::may_copy_on_write(settings_->directory)) {
      options.space_is_low = [path = settings_->directory] { return lmdb_store::disk_is_nearly_full(path); };
    }
    // What a flush releases is what the next one's journal needs: nothing is deleted and zero-filled again.
    options.spare_segments = static_cast<uint32_t>(settings_->journal_limit / options.segment_bytes);
    environment_.tune(options);
    Result<std::unique_ptr<lmdb_store::Journal>> journal =
        lmdb_store::Journal::open(files, settings_->directory, worker->index(), options, recovery.value());
    if (!journal) return journal.error();
    if (Result<> started = worker->start(std::move(*journal), recovery_.cut); !started) return started;
  }
  return {};
}

Result<> Node::open_listeners() {
  if (settings_->cluster && settings_->redirect_port == 0 && settings_->tls_redirect_port == 0) {
    log_warning("redirect-port is not set: Redis Cluster clients get no MOVED and send all commands through one node");
  }
  // A single node leads all shards, so it has nothing to redirect.
  const ListenerKind redirect = settings_->cluster ? ListenerKind::kRedirect : ListenerKind::kPlain;
  const std::pair<uint16_t, ClientPort> ports[] = {{settings_->port, {ListenerKind::kPlain, false}},
                                                   {settings_->redirect_port, {redirect, false}},
                                                   {settings_->sentinel_port, {ListenerKind::kSentinel, false}},
                                                   {settings_->tls_port, {ListenerKind::kPlain, true}},
                                                   {settings_->tls_redirect_port, {redirect, true}},
                                                   {settings_->tls_sentinel_port, {ListenerKind::kSentinel, true}}};
  for (const auto& [port, kind] : ports) {
    if (port == 0) continue;
    for (const std::string& address : settings_->bind) {
      const auto take = [listener = kind](Worker& worker, int socket) { worker.clients().listen_on(socket, listener); };
      const Result<> listening = listen_tcp(address, port, take);
      if (!listening) return listening.error();
    }
  }
  if (Result<> listening = listen_http(settings_->http_port, false); !listening) return listening;
  if (Result<> listening = listen_http(settings_->tls_http_port, true); !listening) return listening;
  return settings_->unix_socket.empty() ? Result<>() : listen_unix();
}

Result<> Node::listen_http(uint16_t port, bool tls) {
  if (port == 0) return {};
  const size_t first = http_listeners_.size();
  for (const auto& worker : workers_) http_listeners_.push_back(std::make_unique<http::Listener>(worker->host(), tls));
  const auto take = [this, first](Worker& worker, int descriptor) {
    http_listeners_[first + worker.index()]->listen_on(descriptor);
  };
  for (const std::string& address : settings_->bind) {
    if (Result<> listening = listen_tcp(address, port, take); !listening) return listening;
  }
  return {};
}

// "-" in front: an address that this machine does not have is left out. "*" and "::*" are the wildcards.
Result<> Node::listen_tcp(const std::string& given, uint16_t port_number, absl::FunctionRef<void(Worker&, int)> take) {
  const bool optional = given.starts_with('-');
  const std::string address = given.substr(optional ? 1 : 0);
  const bool any = address == "*" || address == "::*";
  const std::string port = std::to_string(port_number);
  const std::string name = address + ":" + port;
  addrinfo hints{};
  hints.ai_family = address == "*" ? AF_INET : address == "::*" ? AF_INET6 : AF_UNSPEC;
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = AI_PASSIVE;
  addrinfo* found = nullptr;
  const int status = getaddrinfo(any ? nullptr : address.c_str(), port.c_str(), &hints, &found);
  if (status != 0) {
    if (optional) return {};
    return Error{ErrorCode::kInvalid, "cannot bind " + name + ": " + gai_strerror(status)};
  }
  const std::unique_ptr<addrinfo, decltype(&freeaddrinfo)> addresses(found, &freeaddrinfo);
  for (const auto& worker : workers_) {
    const int descriptor = open_socket(found->ai_addr, found->ai_addrlen, settings_->tcp_backlog, worker->index() == 0);
    if (descriptor < 0 && optional && (errno == EADDRNOTAVAIL || errno == EAFNOSUPPORT)) return {};
    if (descriptor < 0) return system_error(errno, "cannot bind " + name);
    take(*worker, descriptor);
  }
  return {};
}

Result<> Node::listen_unix() {
  const std::string& path = settings_->unix_socket;
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  if (path.size() >= sizeof address.sun_path) return Error{ErrorCode::kInvalid, "unixsocket: the path is too long"};
  std::memcpy(address.sun_path, path.data(), path.size());
  unlink(path.c_str());
  const int descriptor =
      open_socket(reinterpret_cast<const sockaddr*>(&address), sizeof address, settings_->tcp_backlog, true);
  if (descriptor < 0) return system_error(errno, "cannot listen on " + path);
  workers_[0]->clients().listen_on(descriptor, {});
  const Result<gid_t> group = find_socket_group(settings_->unix_socket_group);
  if (!group) return group.error();
  if (!settings_->unix_socket_group.empty() && chown(path.c_str(), static_cast<uid_t>(-1), *group) != 0) {
    return system_error(errno, "unixsocketgroup " + settings_->unix_socket_group +
                                   ": the server's user must be a member of this group");
  }
  if (settings_->unix_socket_mode != 0) chmod(path.c_str(), settings_->unix_socket_mode);
  return {};
}

Result<> Node::run() {
  std::signal(SIGPIPE, SIG_IGN);
  event* const terminate = evsignal_new(workers_[0]->base(), SIGTERM, &on_signal, this);
  event* const interrupt = evsignal_new(workers_[0]->base(), SIGINT, &on_signal, this);
  event* const hangup = evsignal_new(workers_[0]->base(), SIGHUP, &on_hangup, this);
  CHECK(event_add(terminate, nullptr) == 0 && event_add(hangup, nullptr) == 0 && event_add(interrupt, nullptr) == 0);
  log_info("ready to accept connections on " + ports_text(*settings_));
  std::vector<std::thread> threads;
  for (unsigned i = 1; i < workers(); ++i) threads.emplace_back([this, i] { workers_[i]->run(); });
  workers_[0]->run();
  for (std::thread& thread : threads) thread.join();
  event_free(terminate);
  event_free(interrupt);
  event_free(hangup);
  if (!settings_->unix_socket.empty()) unlink(settings_->unix_socket.c_str());
  log_info("bye");
  return outcome_;
}

void Node::exit_with(Error reason) {
  outcome_ = std::move(reason);
  shut_down(worker(0), true);
}

const SlotTable& Node::slot_table() const { return workers_[0]->slot_table(); }

SettingsSnapshot Node::settings() const {
  const std::lock_guard lock(settings_mutex_);
  return settings_;
}

void Node::publish(Worker& caller, const SettingsSnapshot& settings, const std::function<void(Worker&)>& done) {
  {
    const std::lock_guard lock(settings_mutex_);
    settings_ = settings;
  }
  caller.on_every_worker([settings](Worker& worker) { worker.adopt_settings(settings); }, done);
}

void Node::shut_down(Worker& caller, bool flush) {
  wants_restart_.store(false);
  if (shutting_down_.exchange(true)) return;
  flush_at_end_.store(flush);
  stop_workers(caller);
}

void Node::restart(Worker& caller) {
  if (shutting_down_.exchange(true)) return;
  wants_restart_.store(true);
  stop_workers(caller);
}

void Node::stop_workers(Worker& caller) {
  // First nobody takes anything new, so that nobody waits for a worker that has ended. Then other nodes lead.
  const auto finish = [](Worker& self) {
    self.on_every_worker([](Worker& worker) { worker.finish(); }, [](Worker&) {});
  };
  caller.on_every_worker([](Worker& worker) { worker.clients().stop_accepting(); },
                         [finish](Worker& self) { retire_groups(self, finish); });
}

void Node::retire_groups(Worker& caller, const std::function<void(Worker&)>& done) {
  auto left = std::make_shared<unsigned>(caller.node().workers());
  for (unsigned i = 0; i < caller.node().workers(); ++i) {
    caller.post(i, [left, done, to = caller.index()](Worker& worker) {
      worker.retire_groups([left, done, to](Worker& retired) {
        retired.post(to, [left, done](Worker& self) {
          if (--*left == 0) done(self);
        });
      });
    });
  }
}

}  // namespace capstan
