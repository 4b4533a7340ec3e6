// Compiles and runs the scripts and functions of one worker. What it has compiled is only a cache, addressed by
// SHA-1: ScriptStore says what exists, so the interpreter can be replaced between any two commands.
#pragma once

#include <absl/container/node_hash_map.h>

#include "server/scripting/lua/sandbox.h"
#include "server/scripting/redis_library.h"

namespace capstan::scripting {

class Interpreter {
 public:
  // The text is copied, because a script may pause while it is compiled, and stored values may be freed meanwhile.
  using Source = absl::FunctionRef<std::string_view()>;

  explicit Interpreter(ScriptHost& host);

  Sandbox& sandbox() { return sandbox_; }
  // False: the interpreter must be replaced.
  bool prepare_for_reuse();

  // These ask for the source only if it is not compiled yet. Errors are ready to be replied.
  Result<const Callable*> script(std::string_view sha, Source source);
  Result<const Library*> library(std::string_view sha, Source source);
  // Runs the library's code even if it has run before, which resets its local variables.
  Result<const Library*> load_library(std::string_view source);

  // Has each library whose variables may have changed start again at its next call.
  void reset_variables();

  // These two run an EVAL or FCALL whose first `keys` arguments are keys, and write its reply.
  void run(const Callable& script, Call& call, size_t keys, const ScriptShard& shard) {
    run(script, call, keys, shard, [](lua_State*) {});
  }
  void run_function(const Library& library, const Callable& function, Call& call, size_t keys, const ScriptShard& shard,
                    FunctionCalls& calls);

 private:
  static constexpr size_t kMaxCompilations = 10'000;

  Result<int> compile(std::string_view source, const char* chunk_name, std::string_view error_prefix);
  void run(const Callable& callable, Call& call, size_t keys, const ScriptShard& shard,
           absl::FunctionRef<void(lua_State*)> prepare);

  CommandGateway gateway_;
  RedisBinding binding_;
  Sandbox sandbox_;
  absl::node_hash_map<std::string, Callable> scripts_;
  absl::node_hash_map<std::string, Library> libraries_;
  size_t compilations_ = 0;
};

}  // namespace capstan::scripting
