// The FCALLs of one attempt of a request. If the attempt is abandoned, their changes to the libraries' local variables
// are undone (library_variables.h). Belongs to the worker.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

namespace capstan::scripting {

// The orders for one loaded library. Its interpreter may be running another script, or may be gone, so it carries them
// out at the library's next call.
struct VariableOrders {
  uint64_t calls = 0;  // that may have changed variables, and were not undone
  bool must_reload = false;
  // References to checkpoints in the Lua registry.
  std::vector<int> to_restore;
  std::vector<int> to_free;
};

class FunctionCalls {
 public:
  FunctionCalls() = default;
  FunctionCalls(const FunctionCalls&) = delete;
  ~FunctionCalls() { undo(); }

  // Call it before the function runs. `checkpoint` is nullopt if its variables could not be saved.
  void add(std::shared_ptr<VariableOrders> library, std::optional<int> checkpoint);
  void take_from(FunctionCalls& later);

  // Whether undo() would have to reload a library.
  bool lacks_checkpoint() const;
  // Both forget the calls.
  void keep();
  void undo();

 private:
  struct FunctionCall {
    std::shared_ptr<VariableOrders> library;
    uint64_t number;
    std::optional<int> checkpoint;
  };

  std::vector<FunctionCall> calls_;
};

}  // namespace capstan::scripting
