// The server does not load Redis' files, so it tells the operator who has put them in its directory how to import them.
#pragma once

#include "server/config/settings.h"

namespace capstan {

void log_import_hints(const Settings& settings);

}  // namespace capstan
