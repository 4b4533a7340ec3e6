// capstan-server. This file includes little, because it is compiled apart from the batches.
#include <cstdio>
#include <cstdlib>
#include <exception>

#include "server/startup/run_server.h"

int main(int argc, char** argv) try {
  return capstan::run_server(std::vector<std::string_view>(argv + 1, argv + argc));
} catch (const std::exception& failure) {
  std::fprintf(stderr, "capstan-server: %s\n", failure.what());
  return EXIT_FAILURE;
}
