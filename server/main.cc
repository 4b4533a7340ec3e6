// capstan-server. This file includes little, because it is compiled apart from the batches.
#include "server/startup/run_server.h"

// jemalloc reads its options here. Its slabs for 1 KiB, the size of a Task, hold only four objects by default, so a
// pipeline would create and free slabs all the time.
extern "C" {
[[gnu::used, gnu::visibility("default")]] const char* malloc_conf = "slab_sizes:1024-1024:8";
}

// No exception is caught here, so that the crash report shows where it was thrown.
int main(int argc, char** argv) { return capstan::run_server(std::vector<std::string_view>(argv + 1, argv + argc)); }
