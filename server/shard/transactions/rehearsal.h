// A branch keeps the effects of its earlier calls, so it cannot be set aside when a call meets a cold page. While the
// shard's file is not cached, each call on a large key is therefore evaluated once beforehand, only to find its pages.
#pragma once

#include "server/table/call.h"

namespace capstan {

struct CommandParts;

// Adds the call's cold pages to the shard's missing rows. It has no other effect. Preconditions: the call is
// translated, its keys' rows are in memory, and no record is open.
void rehearse(CommandParts& parts, Call call);

}  // namespace capstan
