// SYNC and REPLCONF, as far as `redis-cli --rdb` and capstan-admin export need them: all keys as one RDB file.
//
// The file must be a snapshot, so the job fails if any shard has a change while it runs (change_watch.h). It holds the
// first bytes back until it has watched for a moment, because redis-cli shows no error once the file has begun.
//
// A large key is read in pieces into a temporary file, because bytes that were sent cannot be taken back. If a part of
// it expires meanwhile, it is read again in a single command, or in pieces if it is too large for that. A JSON document
// is one piece, unless that is refused. It is then read by its top-level members, or else by ranges of its text.
#include <absl/strings/escaping.h>

#include <map>

#include "formats/rdb/changed_error.h"
#include "formats/rdb/checksum.h"
#include "formats/rdb/output.h"
#include "lmdb-store/rows/row_key.h"
#include "server/client/client_host.h"
#include "server/client/connection.h"
#include "server/commands/admin/key_spool.h"
#include "server/commands/admin/shard_job.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/dump/restored_value.h"
#include "server/commands/data/dump/value_dump.h"
#include "server/execution/executor.h"
#include "server/process/log.h"
#include "server/table/gather.h"

namespace capstan {
namespace {

class RdbExport final : public ShardJob {
 public:
  explicit RdbExport(Session& session) : ShardJob(session) {
    while (end_mark_.size() < rdb::kEndMarkBytes) end_mark_ += "0123456789abcdef"[session.host.random() % 16];
    check_versions();
  }

 private:
  static constexpr size_t kWindowBytes = 256 << 10;
  static constexpr int kMaxAttempts = 10;
  static constexpr int64_t kRetryDelayMs = 300;
  static constexpr int64_t kHandoverPollMs = 20;
  static constexpr int64_t kFirstWatchMs = 200;
  static constexpr int64_t kCheckIntervalMs = 1000;
  static constexpr std::string_view kWholeKey = "all";
  static constexpr std::string_view kTooLargeError = "ERR request too large";

  // The progress within a large key.
  struct KeyRead {
    std::string cursor = "0";
    std::string version;
    uint64_t first_cursor = 0;  // or kMembersCursor, or kTextCursor
    std::string refusal;        // the last kTooLargeError
    int refused_rereads = 0;
  };

  void advance() {
    if (session_.connection.output_bytes() > kWindowBytes) return schedule([this] { advance(); }, 2);
    if (is_sending_ && sent_ < unsent_.size()) return send_some();
    if (!unchecked_.empty()) return check_version();
    if (!has_functions_) return request(0, {"function", "dump"}, &RdbExport::on_functions);
    if (is_complete_) return end_file();
    if (!is_sending_ && (unsent_.size() >= kWindowBytes || spool_)) return begin_sending();
    if (spool_is_complete_) return read_spool();
    // A successful check must not restart the count of a request's failures.
    if (failures_ == 0 && now_ms() >= next_check_ms_) return check_versions();
    if (!large_keys_.empty()) {
      return request(table_.shard_of(slot_of(large_keys_.back())), {"rdb.read", large_keys_.back(), read_.cursor},
                     &RdbExport::on_piece);
    }
    if (std::exchange(database_done_, false)) ++database_;
    if (database_ < kUserDatabases) return request(scanned_shard(), {"rdb.scan", scan_cursor_}, &RdbExport::on_keys);
    is_complete_ = true;
    check_versions();
  }

  int64_t now_ms() const { return session_.host.turn().monotonic_now_ms(); }
  ShardId scanned_shard() const { return table_.shard_of(*slot_of_cursor(scan_cursor_)); }

  // While slots are handed over, the shard that answers may have other slots than this node's table says.
  void request(ShardId shard, std::initializer_list<std::string_view> words,
               void (RdbExport::*handle)(const resp::Reply&)) {
    run_on_shard(shard, database_ % kUserDatabases, words, [this, handle](const resp::Reply& reply) {
      if (session_.host.slot_table().epoch() != table_.epoch()) return fail(rdb::kChangedError);
      if (session_.host.executor().gate().is_closed()) return schedule([this] { advance(); }, kHandoverPollMs);
      if (reply.is_error() && reply.text.starts_with(kTooLargeError)) return on_too_large(reply.text);
      // A leader that cannot tell its version yet, during a rolling upgrade.
      if (reply.is_error() && reply.text.starts_with("ERR syntax")) return fail(rdb::kChangedError);
      failures_ = reply.is_error() ? failures_ + 1 : 0;
      if (failures_ == kMaxAttempts) return fail(reply.text);
      schedule([this] { advance(); }, failures_ > 0 ? kRetryDelayMs : 0);
      if (failures_ == 0) (this->*handle)(reply);
    });
  }

  // Has the next steps compare the version of each shard with its first one.
  void check_versions(int64_t delay_ms = 0) {
    const auto& ids = table_.ids();
    unchecked_.assign(ids.begin(), ids.end());
    schedule([this] { advance(); }, delay_ms);
  }

  void check_version() {
    const ShardId shard = unchecked_.back();
    request(shard, {"changefeed", "status", '#' + std::to_string(shard), "version"}, &RdbExport::on_version);
  }

  void on_version(const resp::Reply& reply) {
    if (versions_.try_emplace(unchecked_.back(), reply.text).first->second != reply.text)
      return fail(rdb::kChangedError);
    unchecked_.pop_back();
    next_check_ms_ = now_ms() + kCheckIntervalMs;
  }

  void begin_sending() {
    if (!std::exchange(has_watched_, true)) return check_versions(kFirstWatchMs);
    is_sending_ = true;
    send_some();
  }

  void end_file() {
    std::string end;
    rdb::Output(end).opcode(rdb::Opcode::kEnd);
    Encoder(end).u64(rdb::crc64(end, crc_));
    finish(unsent_.substr(sent_) + end + end_mark_);
  }

  void on_too_large(std::string_view error) {
    if (large_keys_.empty()) return fail(error);
    read_.refusal = error;
    const bool was_whole = read_.cursor == kWholeKey;
    if (was_whole) {
      if (++read_.refused_rereads == kMaxAttempts)
        return fail_key(". It cannot be read in pieces, because its fields keep expiring or the disk is full");
      restart_key(read_.first_cursor);
    } else if (read_.cursor == "0") {
      restart_key(kMembersCursor);
    } else if (read_.first_cursor == kMembersCursor) {
      restart_key(kTextCursor);
    } else {
      return fail_key("");
    }
    schedule([this] { advance(); }, was_whole ? kRetryDelayMs : 0);
  }

  void restart_key(uint64_t first_cursor) {
    spool_.reset();
    read_.first_cursor = first_cursor;
    read_.cursor = std::to_string(first_cursor);
  }

  void fail_key(const char* explanation) {
    constexpr size_t kShownKeyBytes = 100;
    const std::string name = absl::CHexEscape(large_keys_.back().substr(0, kShownKeyBytes));
    fail(read_.refusal + ", for the key \"" + name + '"' + explanation);
  }

  void on_functions(const resp::Reply& reply) {
    std::string head;
    rdb::Output(head).file_header();
    head += rdb::check_trailer(reply.text).value().body;
    emit(std::move(head));
    unsent_.insert(0, "$EOF:" + end_mark_ + "\r\n");
    has_functions_ = true;
  }

  void on_keys(const resp::Reply& reply) {
    const std::vector<resp::Reply> parts = resp::array_items(reply);
    const SlotRange scanned = table_.slots_of(scanned_shard());
    scan_cursor_ = parts.at(0).text;
    database_done_ = scan_cursor_ == "0" && scanned.end == kSlots;
    if (scan_cursor_ == "0" && !database_done_) scan_cursor_ = std::to_string(lmdb_store::slot_position(scanned.end));
    const std::vector<resp::Reply> items = resp::array_items(parts.at(1));
    for (size_t i = 1; i < items.size(); ++i) large_keys_.emplace_back(items[i].text);
    if (items.at(0).text.empty() && large_keys_.empty()) return;
    emit(database_selector().append(items[0].text));
  }

  // It may be repeated between any two keys.
  std::string database_selector() const {
    std::string bytes;
    rdb::Output(bytes).opcode(rdb::Opcode::kSelectDatabase);
    rdb::Output(bytes).length(database_);
    return bytes;
  }

  void on_piece(const resp::Reply& reply) {
    if (reply.is_null) {
      spool_.reset();
      return end_key();
    }
    const DumpedPiece piece(reply);
    if (spool_ && piece.version != read_.version) return reread_whole();
    read_.version = piece.version;
    if (read_.first_cursor == kMembersCursor && read_.cursor != kWholeKey) return on_members(piece);
    if (spool_) return on_spooled(spool_->append(piece.bytes), piece.cursor);
    if (piece.bytes.empty()) return fail_key("");  // it is no document
    if (session_.skips_filters && RestoredValue::kind_of(piece.bytes) == ElementKind::kBloom) return end_key();
    std::string bytes;
    rdb::Output(bytes).key(large_keys_.back(), piece.expire_at_ms, piece.bytes);
    if (piece.cursor == "0") {
      emit(std::move(bytes));
      return end_key();
    }
    on_spooled(spool_.emplace(session_.host.settings().directory).append(bytes), piece.cursor);
  }

  void on_members(const DumpedPiece& piece) {
    if (!spool_) spool_.emplace(session_.host.settings().directory);
    bool is_written = spool_->add_members(piece.bytes);
    if (is_written && piece.cursor == "0") {
      if (spool_->is_empty()) return restart_key(kTextCursor);
      is_written = spool_->finish_document(large_keys_.back(), piece.expire_at_ms);
    }
    on_spooled(is_written, piece.cursor);
  }

  // A full disk must not prevent an export.
  void on_spooled(bool is_written, std::string_view next_cursor) {
    if (!is_written) return reread_whole();
    emit(database_selector());  // keeps the client from timing out
    read_.cursor = next_cursor;
    spool_is_complete_ = next_cursor == "0";
    if (spool_is_complete_) end_key();
  }

  void read_spool() {
    std::optional<std::string> bytes = spool_->read(kWindowBytes);
    if (!bytes) return fail("cannot read a temporary file");
    if (bytes->empty()) {
      spool_.reset();
      spool_is_complete_ = false;
    }
    emit(std::move(*bytes));
    send_some();
  }

  void reread_whole() {
    next_check_ms_ = 0;  // a client may have changed the key
    spool_.reset();
    read_.cursor = kWholeKey;
  }

  void end_key() {
    large_keys_.pop_back();
    read_ = {};
  }

  void emit(std::string bytes) {
    crc_ = rdb::crc64(bytes, crc_);
    if (sent_ < unsent_.size()) {
      unsent_ += bytes;
    } else {
      unsent_ = std::move(bytes);
      sent_ = 0;
    }
  }

  void send_some() {
    const std::string_view part = std::string_view(unsent_).substr(sent_, kWindowBytes);
    sent_ += part.size();
    schedule([this] { advance(); });
    session_.connection.push(part);  // may close the connection, and so destroy this
  }

  // Once the file has begun, the error follows the last whole key, and the connection closes.
  void fail(std::string_view error) override {
    log_warning("RDB export to " + session_.peer_address + " failed: " + std::string(error));
    if (is_sending_ && !session_.connection.dead()) session_.connection.close_after_output();
    ShardJob::fail(error);
  }

  std::string end_mark_;
  bool has_functions_ = false;
  bool has_watched_ = false;
  bool is_sending_ = false;
  bool is_complete_ = false;  // all keys are read
  int failures_ = 0;
  std::string unsent_;  // from sent_ on
  size_t sent_ = 0;
  uint64_t crc_ = 0;

  const SlotTable table_ = session_.host.slot_table();
  std::map<ShardId, std::string> versions_;
  std::vector<ShardId> unchecked_;  // in the current round of checks
  int64_t next_check_ms_ = 0;

  Database database_ = 0;
  std::string scan_cursor_ = "0";
  bool database_done_ = false;

  std::vector<std::string> large_keys_;  // the last one is being read
  KeyRead read_;
  std::optional<KeySpool> spool_;
  bool spool_is_complete_ = false;
};

constexpr std::string_view kNoRedisReplicas =
    "ERR Redis cannot replicate from Capstan; use redis-cli --rdb or capstan-admin export";

Outcome sync_command(Call& call) {
  Session& session = *call.session;
  if (!session.wants_rdb_only || session.connection.gateway() != nullptr) return reply_error(call, kNoRedisReplicas);
  session.effective.level = Level::kStrong;  // only the leaders have the state that their versions describe
  session.connection.block(std::make_unique<RdbExport>(session));
  return Outcome::kLater;
}

Outcome replconf(Call& call) {
  if (call.args.size() % 2 == 0) return reply_syntax_error(call);
  for (size_t i = 1; i < call.args.size(); i += 2) {
    if (same_word(call.args[i], "rdb-only")) {
      call.session->wants_rdb_only = call.args[i + 1] == "1";
    } else if (same_word(call.args[i], "skip-filters")) {
      call.session->skips_filters = call.args[i + 1] == "1";
    } else if (!same_word(call.args[i], "capa")) {
      return reply_error(call, "ERR Unrecognized REPLCONF option: " + std::string(call.args[i].substr(0, 128)));
    }
  }
  call.reply().ok();
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {.group = "server"};

constexpr CommandSpec kCommands[] = {
    {.name = "sync",
     .arity = 1,
     .flags = kAdmin | kNoscript | kNoAsyncLoading | kNoMulti | kAfterOthers,
     .run = sync_command,
     .since = "1.0.0",
     .complexity = "O(N) for N keys",
     .summary = "Sends all data as an RDB file, after REPLCONF rdb-only 1",
     .all_keys = AllKeys::kReads},
    {.name = "replconf",
     .arity = -1,
     .flags = kAdmin | kNoscript | kLoading | kStale | kAllowBusy,
     .run = replconf,
     .since = "3.0.0",
     .complexity = "O(1)",
     .summary = "Prepares the connection for SYNC",
     .syntax = "[CAPA <capability:string>] [RDB-ONLY <flag:integer>]"},
};

}  // namespace

CommandFamily sync_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
