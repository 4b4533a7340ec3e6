// libFuzzer's entry points for the target that FUZZ_TARGET names.
#include <fstream>

#include "server/testing/fuzz/targets.h"

#ifndef FUZZ_TARGET
#define FUZZ_TARGET records
#endif

// If the first argument is a corpus directory, the target's samples are added to it.
extern "C" int LLVMFuzzerInitialize(int* argc, char*** argv) {
  if (*argc < 2) return 0;
  int number = 0;
  for (const std::string& sample : capstan::fuzz::FUZZ_TARGET().samples()) {
    std::ofstream(std::string((*argv)[1]) + "/sample-" + std::to_string(number++)) << sample;
  }
  return 0;
}

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  capstan::fuzz::FUZZ_TARGET().run({reinterpret_cast<const char*>(data), size});
  return 0;
}
