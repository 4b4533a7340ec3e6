// Keeps the secrets on a program's command line from other users of the machine, who can read it with `ps`.
#pragma once

#include <algorithm>
#include <string_view>

namespace capstan {

// Precondition: `secret` views a part of main()'s arguments, and the program has copied what it needs of it.
inline void hide_from_process_list(std::string_view secret) {
  std::fill_n(const_cast<char*>(secret.data()), secret.size(), '*');
}

}  // namespace capstan
