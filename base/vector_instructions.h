// Lets the compiler use vector instructions that not every processor of the architecture has. Any thread.
#pragma once

namespace capstan {

#ifdef __x86_64__
template <typename Work>
[[gnu::target("avx2,popcnt"), gnu::flatten]] auto run_with_avx2(Work work) {
  return work();
}
#endif

// Returns work(), which is compiled once for each instruction set, with the functions that it can inline. Unlike
// target_clones, this needs no resolver, which would run before a sanitizer is ready.
template <typename Work>
auto with_vector_instructions(Work work) {
#ifdef __x86_64__
  if (__builtin_cpu_supports("avx2") && __builtin_cpu_supports("popcnt")) return run_with_avx2(work);
#endif
  return work();
}

}  // namespace capstan
