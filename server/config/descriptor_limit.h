// How many clients the process can have descriptors for. The rest of what it opens (journal, LMDB, listeners, wake-ups)
// comes first: a node that cannot open its next journal segment must stop, so clients must not be able to use them up.
#pragma once

#include <cstdint>

#include "server/config/settings.h"

namespace capstan {

// The connections that each worker takes beyond maxclients, for administrators and probes.
inline constexpr size_t kReservedClients = 16;
// The most connections that are on their way to a worker from the workers that have accepted them.
inline constexpr size_t kClientsInTransit = 16;

// Raises the process's limit of descriptors as far as settings.max_clients needs and the system lets it; returns the
// number of clients that fit, at most max_clients. Any thread.
uint32_t clients_possible(const Settings& settings, size_t open_shards);
// Lowers maxclients to that number with a warning, as Redis does. Returns nullptr if it fits already.
SettingsSnapshot limit_clients(const Settings& settings, size_t open_shards);

}  // namespace capstan
