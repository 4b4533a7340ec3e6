// Adds up the memory that a worker's buffers, tables and caches hold. Each of them counts its own bytes; this is the
// one place that assigns them to the shares of the ledger. A new kind of memory that clients can make grow needs a line
// here, or the suite `memory_sweep` reports it.
#pragma once

#include "server/memory/memory_ledger.h"

namespace capstan {

class Worker;

// Worker 0 also counts what belongs to the whole node. `clients_bytes`: of the worker's connections.
MemoryCharges measure_charges(Worker& worker, uint64_t clients_bytes);

}  // namespace capstan
