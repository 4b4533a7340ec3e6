// A mutant is a deliberate bug that a test switches on, to show that the simulator finds it. Each protocol lists its
// mutants in an enum that begins with kNone.
//
// Only the tests' copy of a source file has the switch, so a file that calls is_mutant() must be listed in
// capstan_mutable_sources(). Do not call it in a header.
#pragma once

namespace capstan {

#ifdef CAPSTAN_TESTING

// Switches a mutant on for its lifetime.
template <typename Enum>
class ActiveMutant {
 public:
  explicit ActiveMutant(Enum mutant) { active = mutant; }
  ActiveMutant(const ActiveMutant&) = delete;
  ~ActiveMutant() { active = Enum::kNone; }

  static inline Enum active = Enum::kNone;
};

template <typename Enum>
bool is_mutant(Enum mutant) {
  return ActiveMutant<Enum>::active == mutant;
}

#else

template <typename Enum>
consteval bool is_mutant(Enum) {
  return false;
}

#endif

}  // namespace capstan
