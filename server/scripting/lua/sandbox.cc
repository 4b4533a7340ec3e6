#include "server/scripting/lua/sandbox.h"

#include <algorithm>
#include <cstdlib>
#include <ctime>
#include <utility>

#include "base/clock.h"
#include "resp/growth_watcher.h"
#include "server/eval/request_memory.h"
#include "server/process/memory_use.h"
#include "server/scripting/lua/libraries.h"
#include "server/scripting/lua/lua_values.h"
#include "server/scripting/lua/readonly_table.h"

namespace capstan::scripting {
namespace {

// Few, because one instruction may concatenate or compare very long strings.
constexpr int kInstructionsPerPoll = 50;
constexpr size_t kAllocatedBytesPerCheck = 64 << 10;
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
  } else if (allocated_bytes_ + more_bytes >= MemoryRules::kFirstReportedBytes) [[unlikely]] {
    check_memory_rules(allocated_bytes_ + more_bytes);
  }
}

void Sandbox::check_memory_rules(uint64_t needed_bytes) {
  const MemoryRules* const rules = limits_.memory_rules;
  if (rules == nullptr) return;
  if (needed_bytes > rules->limit.bytes) {
    stop_request(rules->limit.error(needed_bytes), false);
  } else if (!rules->report({needed_bytes, limits_.can_postpone}, reported_bytes_)) {
    stop_request({}, true);
  }
}

void Sandbox::stop_request(std::string_view error, bool is_postponed) {
  if (exceeded_ != Exceeded::kNothing) return;
  exceeded_ = is_postponed ? Exceeded::kPostponed : Exceeded::kRequestLimit;
  refusal_ = error;
}

void Sandbox::poll(lua_State* lua) { require_memory(lua, 0); }

void Sandbox::require_memory(lua_State* lua, size_t bytes, size_t outside_bytes) {
  --limits_.polls;
  const bool pauses =
      limits_.pauser != nullptr && exceeded_ == Exceeded::kNothing && coarse_ms() >= limits_.pause_at_ms;
  if (pauses && !limits_.pauser->pause()) interrupt();
  check_limits(bytes, outside_bytes);
  // This allocation fails. Unlike lua_error(), that calls no xpcall handler, which would run with the hook disabled.
  if (exceeded_ != Exceeded::kNothing) lua_newuserdata(lua, 0);
}

bool Sandbox::may_grow(size_t old_size, size_t size) {
  unchecked_bytes_ += size - old_size;
  if (unchecked_bytes_ >= kAllocatedBytesPerCheck) {
    unchecked_bytes_ = 0;
    check_limits(size - old_size);
  }
  if (exceeded_ == Exceeded::kNothing || !interruptible_) return true;
  // Lua grows the stack of a suspended coroutine outside a protected call. The next poll stops the script instead.
  constexpr size_t kStackSlackBytes = 256 << 10;
  return old_size != 0 && size <= 2 * old_size + kStackSlackBytes;
}

void* Sandbox::allocate(void* self, void* block, size_t old_size, size_t size) {
  Sandbox& sandbox = *static_cast<Sandbox*>(self);
  if (size > old_size && !sandbox.may_grow(old_size, size)) return nullptr;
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
  if (exceeded_ == Exceeded::kInterrupted) exceeded_ = Exceeded::kNothing;
  if (exceeded_ != Exceeded::kNothing) return false;
  const size_t most_retained = std::min(limits_.memory_bytes / 4, limits_.retained_bytes);
  if (used_bytes_ <= std::min(2 * live_bytes_ + kToleratedGarbageBytes, 2 * most_retained)) return true;
  limits_ = {};
  const Result<> collected = protect([](lua_State* lua) { lua_gc(lua, LUA_GCCOLLECT, 0); });
  live_bytes_ = used_bytes_;
  return collected && live_bytes_ <= most_retained;
}

// --- running code

int Sandbox::describe_error(lua_State* lua) {
  Sandbox& sandbox = of(lua);
  sandbox.error_location_ = location_of_error(lua);
  if (!lua_istable(lua, 1)) {
    sandbox.error_.assign("ERR ").append(lua_isstring(lua, 1) ? lua_tostring(lua, 1) : luaL_typename(lua, 1));
  } else if (push_field(lua, 1, "err", LUA_TSTRING)) {
    sandbox.error_ = lua_tostring(lua, -1);
  }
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
