#include "server/scripting/lua/sandbox.h"

#include <algorithm>
#include <cstdlib>
#include <ctime>
#include <utility>

#include "base/clock.h"
#include "resp/growth_watcher.h"
#include "server/memory/request_memory.h"
#include "server/process/memory_use.h"
#include "server/scripting/lua/libraries.h"
#include "server/scripting/lua/lua_values.h"
#include "server/scripting/lua/readonly_table.h"
#include "server/scripting/script_memory.h"

namespace capstan::scripting {
namespace {

// Few, because one instruction may concatenate or compare very long strings.
constexpr int kInstructionsPerPoll = 50;
// Far below the sizes at which the lexer's counters overflow (CVE-2025-46819).
constexpr size_t kMaxSourceBytes = 16 << 20;

// These two stay at the bottom of the main stack.
constexpr int kErrorHandlerIndex = 1;
constexpr int kTrampolineIndex = 2;

int trampoline(lua_State* lua) {
  const auto body = *static_cast<absl::FunctionRef<void(lua_State*)>*>(lua_touserdata(lua, 1));
  lua_pop(lua, 1);
  body(lua);
  return 0;
}

int reject_unknown_global(lua_State* lua) {
  return luaL_error(lua, "Script attempted to access nonexistent global variable '%s'", luaL_checkstring(lua, 2));
}

// Lua creates these strings outside a protected call, where a failed allocation would end the process.
void intern_unprotected_messages(lua_State* lua) {
  for (const char* text : {"C stack overflow", "cannot resume non-suspended coroutine", "error in error handling"}) {
    lua_pushstring(lua, text);
    luaL_ref(lua, LUA_REGISTRYINDEX);
  }
}

std::string location_of_error(lua_State* lua) {
  lua_Debug frame;
  for (int level = 1; level <= 3 && lua_getstack(lua, level, &frame) != 0; ++level) {
    lua_getinfo(lua, "Sl", &frame);
    if (frame.currentline > 0) return frame.source + (":" + std::to_string(frame.currentline));
  }
  return {};
}

}  // namespace

Sandbox::Sandbox() : lua_(lua_newstate(&Sandbox::allocate, this)) {
  CHECK(lua_ != nullptr);
  lua_atpanic(lua_, &Sandbox::on_unprotected_error);
  seed_random(static_cast<uint32_t>(monotonic_ns()));
  intern_unprotected_messages(lua_);
  open_standard_libraries(lua_);
  open_string_matching(lua_);
  open_cjson(lua_);
  open_cmsgpack(lua_);
  open_struct(lua_);
  seal_globals();
  lua_settop(lua_, 0);
  lua_pushcfunction(lua_, &Sandbox::describe_error);
  lua_pushcfunction(lua_, trampoline);
  const lua_Hook hook = [](lua_State* lua, lua_Debug*) { of(lua).poll(lua); };
  lua_sethook(lua_, hook, LUA_MASKCALL | LUA_MASKCOUNT, kInstructionsPerPoll);
}

Sandbox::~Sandbox() {
  interruptible_ = false;
  lua_close(lua_);
}

Sandbox& Sandbox::of(lua_State* lua) {
  void* self = nullptr;
  lua_getallocf(lua, &self);
  return *static_cast<Sandbox*>(self);
}

// Afterwards no script can reach a shared table that is writable (CVE-2025-46818).
void Sandbox::seal_globals() {
  lua_settop(lua_, 0);
  lua_pushvalue(lua_, LUA_GLOBALSINDEX);
  for (lua_pushnil(lua_); lua_next(lua_, 1) != 0;) {
    if (lua_istable(lua_, -1)) make_readonly(lua_);
    lua_setfield(lua_, 1, lua_tostring(lua_, -2));
  }
  lua_pushliteral(lua_, "");
  lua_getmetatable(lua_, -1);
  lua_getglobal(lua_, "string");
  wrap_in_table(lua_, "__index");
  make_readonly(lua_);
  lua_setfield(lua_, -2, "__metatable");
  lua_settop(lua_, 1);

  lua_pushcfunction(lua_, reject_unknown_global);
  wrap_in_table(lua_, "__index");
  lua_setmetatable(lua_, 1);
  lua_getglobal(lua_, "_G");
  lua_replace(lua_, LUA_GLOBALSINDEX);
  globals_ = luaL_ref(lua_, LUA_REGISTRYINDEX);
}

void Sandbox::set_global(lua_State* lua, const char* name) const {
  lua_rawgeti(lua, LUA_REGISTRYINDEX, globals_);
  lua_insert(lua, -2);
  lua_setfield(lua, -2, name);
  lua_pop(lua, 1);
}

uint32_t Sandbox::next_random() {
  random_ = (random_ * 0x5DEECE66D + 0xB) & ((uint64_t{1} << 48) - 1);
  return static_cast<uint32_t>(random_ >> 17);
}

// --- limits

void Sandbox::set_limits(const Limits& limits) {
  limits_ = limits;
  initial_bytes_ = used_bytes_;
  thread_baseline_ = thread_allocated_bytes() - static_cast<int64_t>(used_bytes_);
  discounted_bytes_ = discounted_ms_ = 0;
  allocated_bytes_ = reported_bytes_ = 0;
}

// Other commands may free the memory again, so its discount needs a bound.
void Sandbox::run_discounted(absl::FunctionRef<void()> work) {
  const int64_t bytes_before = thread_allocated_bytes() - thread_baseline_, began_ms = coarse_ms();
  work();
  const int64_t bytes = thread_allocated_bytes() - thread_baseline_ - bytes_before;
  discounted_bytes_ = std::clamp<int64_t>(discounted_bytes_ + bytes, 0, 4 * static_cast<int64_t>(limits_.memory_bytes));
  discounted_ms_ += coarse_ms() - began_ms;
}

// The thread's total includes the script's uncommitted writes, and the rows that it has read from disk.
void Sandbox::check_limits(size_t more_bytes, size_t outside_bytes) {
  if (exceeded_ != Exceeded::kNothing) return;
  const int64_t total = thread_allocated_bytes() - thread_baseline_;
  const size_t known_bytes = used_bytes_ + outside_bytes;
  allocated_bytes_ = static_cast<uint64_t>(std::max(total, static_cast<int64_t>(known_bytes)));
  if (known_bytes + more_bytes > limits_.memory_bytes ||
      std::cmp_greater(total - discounted_bytes_ * 3 / 4, limits_.memory_bytes)) {
    exceeded_ = Exceeded::kMemory;
  } else if (limits_.polls == 0 || coarse_ms() - discounted_ms_ * 3 / 4 > limits_.deadline_ms) {
    exceeded_ = Exceeded::kTime;
  } else if (allocated_bytes_ + more_bytes > ScriptClaim::kFreeBytes) [[unlikely]] {
    check_memory_rules(allocated_bytes_ + more_bytes);
  }
}

void Sandbox::check_memory_rules(uint64_t needed_bytes) {
  const MemoryRules* const rules = limits_.memory_rules;
  if (rules == nullptr) return;
  if (needed_bytes > rules->limit.bytes) return stop_request(rules->limit.error(needed_bytes), false);
  const uint64_t grown_bytes = needed_bytes - std::min<uint64_t>(needed_bytes, initial_bytes_);
  if (limits_.node_memory != nullptr && !limits_.claim->grow(*limits_.node_memory, grown_bytes)) {
    exceeded_ = Exceeded::kCrowdedOut;
    return;
  }
  // A script that can pause waits here while the node makes room, even in the middle of an allocation.
  const bool can_pause = limits_.pauser != nullptr;
  while (true) {
    const HasRoom room = rules->report({needed_bytes, limits_.can_postpone || can_pause}, reported_bytes_);
    if (room == HasRoom::kNow) return;
    if (room == HasRoom::kNever) return stop_request(kNeverRoomError, false);
    if (!can_pause || !limits_.pauser->pause()) return stop_request({}, true);
    reported_bytes_ = 0;
  }
}

// The commands of a script that pauses cannot be postponed, so their large replies need a reservation in advance.
size_t Sandbox::max_reply_bytes() const {
  if (limits_.pauser == nullptr || limits_.node_memory == nullptr) return limits_.memory_bytes;
  return std::min<uint64_t>(limits_.memory_bytes, limits_.claim->max_unchecked_bytes(*limits_.node_memory));
}

void Sandbox::refuse_reply() {
  if (exceeded_ != Exceeded::kNothing) return;
  exceeded_ = max_reply_bytes() == limits_.memory_bytes ? Exceeded::kMemory : Exceeded::kCrowdedOut;
  if (exceeded_ == Exceeded::kCrowdedOut) limits_.claim->reserve(*limits_.node_memory);
}

void Sandbox::stop_request(std::string_view error, bool is_postponed) {
  if (exceeded_ != Exceeded::kNothing) return;
  exceeded_ = is_postponed ? Exceeded::kPostponed : Exceeded::kRequestLimit;
  refusal_ = error;
}

void Sandbox::poll(lua_State* lua) { require_memory(lua, 0); }

void Sandbox::require_memory(lua_State* lua, size_t bytes, size_t outside_bytes) {
  --limits_.polls;
  polled_thread_ = lua;
  const bool pauses =
      limits_.pauser != nullptr && exceeded_ == Exceeded::kNothing && coarse_ms() >= limits_.pause_at_ms;
  if (pauses && !limits_.pauser->pause()) interrupt();
  check_limits(bytes, outside_bytes);
  unwind_if_exceeded(lua);
}

void Sandbox::before_allocating(lua_State* lua, size_t bytes) {
  check_allocation(bytes);
  unwind_if_exceeded(lua);
}

void Sandbox::retain(lua_State* lua, size_t bytes) {
  before_allocating(lua, bytes);
  used_bytes_ += bytes;
}

// This allocation fails. Unlike lua_error(), that calls no xpcall handler, which would run with the hook disabled.
void Sandbox::unwind_if_exceeded(lua_State* lua) const {
  if (exceeded_ != Exceeded::kNothing) lua_newuserdata(lua, 0);
}

// Resuming a coroutine grows its stack outside a protected call. If that fails, Lua ends the coroutine and calls this
// function, and would exit if it returned. The call hook of resume has just polled, so the error goes to that caller.
int Sandbox::on_unprotected_error(lua_State* lua) {
  const Sandbox& sandbox = of(lua);
  if (lua != sandbox.lua_ && lua != sandbox.polled_thread_) sandbox.unwind_if_exceeded(sandbox.polled_thread_);
  CHECK(false, "Lua raises errors only in protected calls");
  return 0;
}

// The node learns of a large block even if the script has been larger before. The allocator may still hold the freed
// pages, and the cache may have grown again.
void Sandbox::check_allocation(size_t bytes) {
  unchecked_bytes_ += bytes;
  if (unchecked_bytes_ < kAllocatedBytesPerCheck) return;
  unchecked_bytes_ = 0;
  if (bytes >= MemoryRules::kFirstReportedBytes) reported_bytes_ = 0;
  check_limits(bytes);
}

void* Sandbox::allocate(void* self, void* block, size_t old_size, size_t size) {
  Sandbox& sandbox = *static_cast<Sandbox*>(self);
  if (size > old_size) {
    sandbox.check_allocation(size - old_size);
    if (sandbox.exceeded_ != Exceeded::kNothing && sandbox.interruptible_) return nullptr;
  }
  void* resized = nullptr;
  if (size == 0) {
    std::free(block);
  } else if (resized = block == nullptr ? std::malloc(size) : std::realloc(block, size); resized == nullptr) {
    sandbox.exceeded_ = Exceeded::kMemory;
    return nullptr;
  }
  sandbox.used_bytes_ += size - old_size;
  return resized;
}

bool Sandbox::prepare_for_reuse() {
  constexpr size_t kToleratedGarbageBytes = 8 << 20;
  limits_.pauser = nullptr;
  limits_.node_memory = nullptr;
  if (exceeded_ == Exceeded::kInterrupted) exceeded_ = Exceeded::kNothing;
  if (exceeded_ != Exceeded::kNothing) return false;
  const size_t most_retained = std::min(limits_.memory_bytes / 4, limits_.retained_bytes);
  const size_t tolerated_garbage = std::min(kToleratedGarbageBytes, most_retained / 4);
  if (used_bytes_ <= std::min(2 * live_bytes_ + tolerated_garbage, 2 * most_retained)) return true;
  return collect_garbage() && live_bytes_ <= most_retained;
}

// Other requests may be waiting for the script's memory.
void Sandbox::recover() {
  if (exceeded_ != Exceeded::kTime && exceeded_ != Exceeded::kPostponed && exceeded_ != Exceeded::kCrowdedOut) return;
  exceeded_ = Exceeded::kNothing;
  if (!collect_garbage()) exceeded_ = Exceeded::kMemory;
}

bool Sandbox::collect_garbage() {
  const Limits limits = std::exchange(limits_, {});
  const Result<> collected = protect([](lua_State* lua) { lua_gc(lua, LUA_GCCOLLECT, 0); });
  limits_ = {.memory_bytes = limits.memory_bytes, .retained_bytes = limits.retained_bytes};
  live_bytes_ = used_bytes_;
  return collected.ok();
}

// --- running code

int Sandbox::describe_error(lua_State* lua) {
  Sandbox& sandbox = of(lua);
  sandbox.error_location_ = location_of_error(lua);
  const bool is_table = lua_istable(lua, 1);
  if (is_table && !push_field(lua, 1, "err", LUA_TSTRING)) return 1;
  const std::string_view text = lua_isstring(lua, -1) ? lua_tostring(lua, -1) : luaL_typename(lua, -1);
  constexpr size_t kCopiesOfError = 4;  // on its way into the reply
  sandbox.before_allocating(lua, kCopiesOfError * text.size());
  sandbox.error_.assign(is_table ? "" : "ERR ").append(text);
  return 1;
}

Result<> Sandbox::protect(absl::FunctionRef<void(lua_State*)> body) {
  error_.clear();
  error_location_.clear();
  lua_pushvalue(lua_, kTrampolineIndex);
  lua_pushlightuserdata(lua_, &body);
  // Lua would catch the watcher's exception. A script may also pause, while other commands run on this thread.
  resp::GrowthWatcher* const watcher = std::exchange(resp::growth_watcher, nullptr);
  const int status = lua_pcall(lua_, 1, 0, kErrorHandlerIndex);
  resp::growth_watcher = watcher;
  if (status == 0) return {};
  lua_settop(lua_, kTrampolineIndex);
  if (exceeded_ != Exceeded::kNothing) error_ = "ERR Script exceeded its limit of time or memory";
  return Error{ErrorCode::kInvalid, error_.empty() ? "ERR unknown error" : std::move(error_)};
}

bool Sandbox::compile(lua_State* lua, std::string_view source, const char* chunk_name) {
  if (source.starts_with(LUA_SIGNATURE[0]) || source.size() > kMaxSourceBytes) {
    lua_pushstring(lua, source.size() > kMaxSourceBytes ? "the source exceeds 16 MiB" : "bytecode cannot be loaded");
    return false;
  }
  // Small pieces let the limits interrupt the parser, which takes quadratic time on some input.
  const lua_Reader read_piece = [](lua_State* state, void* data, size_t* size) {
    std::string_view& rest = *static_cast<std::string_view*>(data);
    of(state).check_limits(0);
    const std::string_view piece = rest.substr(0, of(state).exceeded_ == Exceeded::kNothing ? 512 : 0);
    rest.remove_prefix(piece.size());
    *size = piece.size();
    return piece.data();
  };
  lua_pushstring(lua, chunk_name);  // the parser does not protect the name from the collector (CVE-2025-49844)
  const int status = lua_load(lua, read_piece, &source, chunk_name);
  lua_remove(lua, -2);
  poll(lua);
  return status == 0;
}

}  // namespace capstan::scripting
