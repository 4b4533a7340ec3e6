// The program capstan-server: its command line, the configuration, and the start of the node.
#pragma once

#include <string_view>
#include <vector>

namespace capstan {

// Takes the arguments after the program's name, and returns the exit status once the server has stopped. It
// overwrites the secrets among them, so `words` must view main()'s own arguments.
int run_server(const std::vector<std::string_view>& words);

}  // namespace capstan
