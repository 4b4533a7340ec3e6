// A Lua 5.1 state for untrusted code: no files, no bytecode, read-only globals, and limits on time and memory.
// Lua is linked in its C++ build, so a Lua error is an exception and runs destructors. Belongs to one thread.
#pragma once

#include <absl/functional/function_ref.h>

#include <algorithm>
#include <cstdint>
#include <lua.hpp>
#include <string>
#include <string_view>

#include "base/clock.h"
#include "base/result.h"
#include "server/scripting/script_limits.h"

namespace capstan::scripting {

class Sandbox {
 public:
  using Limits = SandboxLimits;
  using Exceeded = scripting::Exceeded;

  // While it exists, no allocation fails: for C code that would leak on an error. Call require_memory() first.
  class Uninterrupted {
   public:
    explicit Uninterrupted(Sandbox& sandbox) : sandbox_(sandbox) { sandbox_.interruptible_ = false; }
    ~Uninterrupted() { sandbox_.interruptible_ = true; }

   private:
    Sandbox& sandbox_;
  };

  Sandbox();
  ~Sandbox();
  Sandbox(const Sandbox&) = delete;
  static Sandbox& of(lua_State* lua);

  void set_limits(const Limits& limits);
  // After a pause. `others_bytes` is what other work has allocated on this thread meanwhile.
  void continue_until(int64_t pause_at_ms, int64_t deadline_ms, int64_t others_bytes) {
    limits_.pause_at_ms = pause_at_ms;
    limits_.deadline_ms = deadline_ms;
    thread_baseline_ += others_bytes;
  }
  // Runs `work`, and counts only a quarter of its time and memory. A script can then use up to four times its limits.
  void run_discounted(absl::FunctionRef<void()> work);
  // Stops the script at the next poll, as an exceeded limit does. The sandbox can be reused afterwards.
  void interrupt() {
    if (exceeded_ == Exceeded::kNothing) exceeded_ = Exceeded::kInterrupted;
  }
  // Stops it because its request is too large, or has to wait for memory.
  void stop_request(std::string_view error, bool is_postponed);
  // After Exceeded::kRequestLimit.
  const std::string& refusal() const { return refusal_; }
  // What the script had allocated at the last poll, in Lua and outside.
  uint64_t allocated_bytes() const { return allocated_bytes_; }
  size_t used_bytes() const { return used_bytes_; }
  // For a command that the script calls. A longer reply is dropped, and refuse_reply() must follow.
  size_t max_reply_bytes() const;
  void refuse_reply();
  // A script cannot catch an exceeded limit. The sandbox runs nothing afterwards, unless it can recover().
  Exceeded exceeded() const { return exceeded_; }
  // Call it between scripts. It collects garbage if there is much. False: the sandbox must be replaced.
  bool prepare_for_reuse();
  // Call it before that to keep the sandbox of a script that was stopped for lack of time or of the node's memory.
  void recover();

  // All use of the state goes through here. A Lua error becomes the text of an error reply.
  Result<> protect(absl::FunctionRef<void(lua_State*)> body);
  // Where the last error was raised, as "@user_script:3"; empty if that was outside Lua code.
  const std::string& error_location() const { return error_location_; }

  // --- within protect()
  // Unwinds the script if it has exceeded a limit. Every long loop in C++ must call it.
  void poll(lua_State* lua);
  // The same, and `bytes` more must fit into the memory limit.
  // The script has allocated `outside_bytes` outside Lua already.
  void require_memory(lua_State* lua, size_t bytes, size_t outside_bytes = 0);
  // The script is about to allocate `bytes` outside Lua. Unlike require_memory(), it does not count as a poll.
  void before_allocating(lua_State* lua, size_t bytes);
  // The same for memory that lasts as long as the sandbox.
  void retain(lua_State* lua, size_t bytes);
  // Appends to a string outside Lua, if the limits allow that.
  static void append(lua_State* lua, std::string& out, std::string_view text) {
    if (out.size() + text.size() > std::max(out.capacity(), kAllocatedBytesPerCheck)) [[unlikely]]
      of(lua).before_allocating(lua, std::max(out.size(), text.size()));
    out += text;
  }
  // Pushes the compiled function, or returns false and pushes the message.
  bool compile(lua_State* lua, std::string_view source, const char* chunk_name);
  // Pops a value into a global variable.
  void set_global(lua_State* lua, const char* name) const;
  // Pops two values into KEYS and ARGV.
  void set_keys_and_argv(lua_State* lua) const {
    set_global(lua, "ARGV");
    set_global(lua, "KEYS");
  }

  // The generator of math.random: POSIX lrand48, as in Redis.
  void seed_random(uint32_t seed) { random_ = uint64_t{seed} << 16 | 0x330E; }
  uint32_t next_random();

 private:
  static constexpr size_t kAllocatedBytesPerCheck = 64 << 10;

  static void* allocate(void* self, void* block, size_t old_size, size_t size);
  static int describe_error(lua_State* lua);
  static int on_unprotected_error(lua_State* lua);
  void unwind_if_exceeded(lua_State* lua) const;
  void check_allocation(size_t bytes);
  void check_limits(size_t more_bytes, size_t outside_bytes = 0);
  void check_memory_rules(uint64_t needed_bytes);
  bool collect_garbage();
  void seal_globals();

  Limits limits_;
  Exceeded exceeded_ = Exceeded::kNothing;
  bool interruptible_ = true;
  lua_State* polled_thread_ = nullptr;  // the coroutine that has polled last
  size_t used_bytes_ = 0;               // by Lua, and what retain() has added
  size_t initial_bytes_ = 0;            // of those, at set_limits()
  size_t unchecked_bytes_ = 0;
  size_t live_bytes_ = 0;         // after the last full collection
  int64_t thread_baseline_ = 0;   // what the thread had allocated outside Lua at set_limits()
  int64_t discounted_bytes_ = 0;  // the memory and the time spent in run_discounted()
  int64_t discounted_ms_ = 0;
  uint64_t allocated_bytes_ = 0;
  uint64_t reported_bytes_ = 0;  // to the growth hook
  std::string refusal_;
  uint64_t random_ = 0;
  int globals_ = LUA_NOREF;
  std::string error_;
  std::string error_location_;
  lua_State* const lua_;  // last: creating it calls allocate()
};

}  // namespace capstan::scripting
