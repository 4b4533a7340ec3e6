#include "server/scripting/library_variables.h"

#include <absl/container/flat_hash_set.h>

#include <cstring>

#include "server/scripting/lua/readonly_table.h"
#include "server/scripting/lua/sandbox.h"

namespace capstan::scripting {
namespace {

// Reads the output of lua_dump(), in the format of Lua 5.1's ldump.c.
class BytecodeReader {
 public:
  explicit BytecodeReader(std::string_view dump) : rest_(dump.substr(kHeaderBytes)) {}

  // Reads one function with its nested ones.
  bool has_upvalue_assignment() {
    constexpr uint32_t kOpcodeMask = 0x3f;
    constexpr uint32_t kSetUpvalue = 8;
    skip_string();                             // the source's name
    rest_.remove_prefix(2 * sizeof(int) + 4);  // two line numbers and four counts
    for (int left = read<int>(); left > 0; --left) {
      if ((read<uint32_t>() & kOpcodeMask) == kSetUpvalue) return true;
    }
    for (int left = read<int>(); left > 0; --left) skip_constant();
    for (int left = read<int>(); left > 0; --left) {
      if (has_upvalue_assignment()) return true;
    }
    skip_debug_information();
    return false;
  }

 private:
  static constexpr size_t kHeaderBytes = 12;

  template <typename T>
  T read() {
    T value;
    CHECK(rest_.size() >= sizeof value);
    std::memcpy(&value, rest_.data(), sizeof value);
    rest_.remove_prefix(sizeof value);
    return value;
  }

  void skip_string() { rest_ = rest_.substr(read<size_t>()); }

  void skip_constant() {
    const auto type = read<uint8_t>();
    if (type == LUA_TBOOLEAN) read<uint8_t>();
    if (type == LUA_TNUMBER) read<lua_Number>();
    if (type == LUA_TSTRING) skip_string();
  }

  // The line of each instruction, the local variables with their scopes, and the names of the upvalues.
  void skip_debug_information() {
    for (int left = read<int>(); left > 0; --left) read<int>();
    for (int left = read<int>(); left > 0; --left) {
      skip_string();
      rest_.remove_prefix(2 * sizeof(int));
    }
    for (int left = read<int>(); left > 0; --left) skip_string();
  }

  std::string_view rest_;
};

// A checkpoint is a sequence of entries, and has its length at index 0. An entry is an object, a count, and so many
// values: a closure's upvalues, or a table's metatable and then its keys and values in turn.
class CheckpointWriter {
 public:
  // Pushes the checkpoint.
  CheckpointWriter(lua_State* lua, bool assigns_upvalues) : lua_(lua), assigns_upvalues_(assigns_upvalues) {
    lua_createtable(lua, kUsualLength, 1);
    checkpoint_ = lua_gettop(lua);
  }

  // The entries also serve as the queue of a breadth-first search.
  VariableUse save(int function_reference) {
    lua_rawgeti(lua_, LUA_REGISTRYINDEX, function_reference);
    visit();
    for (int next = 1; next <= length_ && fits(); ++next) {
      lua_rawgeti(lua_, checkpoint_, next);
      visit();
    }
    lua_pushinteger(lua_, length_);
    lua_rawseti(lua_, checkpoint_, 0);
    return !fits() ? VariableUse::kUnsavable : can_change_ ? VariableUse::kSaved : VariableUse::kConstant;
  }

 private:
  static constexpr int kUsualLength = 16;
  // Every call pays for its checkpoint.
  static constexpr int kMaxLength = 1000;

  bool fits() const { return length_ <= kMaxLength && !has_coroutine_; }
  void append() { lua_rawseti(lua_, checkpoint_, ++length_); }

  // Pops a value, and adds its entry if it needs one.
  void visit() {
    const int object = lua_gettop(lua_);
    has_coroutine_ |= lua_isthread(lua_, object);
    const bool is_table = lua_istable(lua_, object) && !is_readonly(lua_, object);
    if ((is_table || is_changeable_closure(object)) && visited_.insert(lua_topointer(lua_, object)).second) {
      lua_pushvalue(lua_, object);
      append();
      const int count_at = ++length_;
      is_table ? append_contents(object) : append_upvalues(object);
      lua_pushinteger(lua_, length_ - count_at);
      lua_rawseti(lua_, checkpoint_, count_at);
      can_change_ |= is_table || assigns_upvalues_ || lua_iscfunction(lua_, object);
    }
    lua_settop(lua_, object - 1);
  }

  // Of C functions, only iterators and wrapped coroutines count.
  bool is_changeable_closure(int object) {
    if (!lua_isfunction(lua_, object)) return false;
    for (int number = 1; lua_getupvalue(lua_, object, number) != nullptr; ++number) {
      const int type = lua_type(lua_, -1);
      lua_pop(lua_, 1);
      if (!lua_iscfunction(lua_, object) || type == LUA_TNUMBER || type == LUA_TTHREAD) return true;
    }
    return false;
  }

  void append_upvalues(int closure) {
    for (int number = 1; lua_getupvalue(lua_, closure, number) != nullptr; ++number) append();
  }

  void append_contents(int table) {
    if (lua_getmetatable(lua_, table) == 0) lua_pushnil(lua_);
    append();
    for (lua_pushnil(lua_); fits() && lua_next(lua_, table) != 0;) {
      lua_pushvalue(lua_, -2);
      append();
      append();
    }
  }

  lua_State* const lua_;
  const bool assigns_upvalues_;
  int checkpoint_ = 0;  // on the stack
  int length_ = 0;
  bool can_change_ = false;
  bool has_coroutine_ = false;
  absl::flat_hash_set<const void*> visited_;
};

// The table is on top of the stack. Its saved values are those of the checkpoint from `first` to before `end`.
void restore_table(lua_State* lua, int checkpoint, int first, int end) {
  const int table = lua_gettop(lua);
  for (lua_pushnil(lua); lua_next(lua, table) != 0;) {
    lua_pop(lua, 1);
    lua_pushvalue(lua, -1);
    lua_pushnil(lua);
    lua_rawset(lua, table);
  }
  lua_rawgeti(lua, checkpoint, first);
  lua_setmetatable(lua, table);
  for (int at = first + 1; at < end; at += 2) {
    lua_rawgeti(lua, checkpoint, at);
    lua_rawgeti(lua, checkpoint, at + 1);
    lua_rawset(lua, table);
  }
}

void restore_upvalues(lua_State* lua, int checkpoint, int first, int end) {
  for (int at = first; at < end; ++at) {
    lua_rawgeti(lua, checkpoint, at);
    lua_setupvalue(lua, -2, at - first + 1);
  }
}

// It may be repeated, so a limit of the sandbox may interrupt it.
void restore_checkpoint(lua_State* lua, int reference) {
  lua_rawgeti(lua, LUA_REGISTRYINDEX, reference);
  const int checkpoint = lua_gettop(lua);
  const auto number_at = [&](int index) {
    lua_rawgeti(lua, checkpoint, index);
    const auto number = static_cast<int>(lua_tointeger(lua, -1));
    lua_pop(lua, 1);
    return number;
  };
  for (int entry = 1, length = number_at(0); entry <= length;) {
    const int first = entry + 2;
    const int end = first + number_at(entry + 1);
    lua_rawgeti(lua, checkpoint, entry);
    lua_istable(lua, -1) ? restore_table(lua, checkpoint, first, end) : restore_upvalues(lua, checkpoint, first, end);
    lua_pop(lua, 1);
    entry = end;
  }
  lua_pop(lua, 1);
}

void free_checkpoints(lua_State* lua, VariableOrders& orders) {
  orders.to_restore.clear();
  for (; !orders.to_free.empty(); orders.to_free.pop_back()) luaL_unref(lua, LUA_REGISTRYINDEX, orders.to_free.back());
}

}  // namespace

bool assigns_upvalues(lua_State* lua) {
  std::string dump;
  const lua_Writer write = [](lua_State* state, const void* bytes, size_t size, void* out) {
    Sandbox::append(state, *static_cast<std::string*>(out), {static_cast<const char*>(bytes), size});
    return 0;
  };
  CHECK(lua_dump(lua, write, &dump) == 0);
  return BytecodeReader(dump).has_upvalue_assignment();
}

void checkpoint_variables(lua_State* lua, const Library& library, const Callable& function, FunctionCalls& calls) {
  if (function.variables == VariableUse::kConstant) return;
  VariableOrders& orders = *library.orders;
  for (const int checkpoint : orders.to_restore) restore_checkpoint(lua, checkpoint);
  free_checkpoints(lua, orders);
  if (function.variables == VariableUse::kUnsavable) return calls.add(library.orders, std::nullopt);
  function.variables = CheckpointWriter(lua, library.assigns_upvalues).save(function.reference);
  if (function.variables == VariableUse::kSaved) return calls.add(library.orders, luaL_ref(lua, LUA_REGISTRYINDEX));
  lua_pop(lua, 1);
  if (function.variables == VariableUse::kUnsavable) calls.add(library.orders, std::nullopt);
}

void release_library(lua_State* lua, const Library& library) {
  free_checkpoints(lua, *library.orders);
  for (const auto& [name, function] : library.functions) luaL_unref(lua, LUA_REGISTRYINDEX, function.reference);
}

}  // namespace capstan::scripting
