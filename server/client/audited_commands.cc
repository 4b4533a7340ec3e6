#include "server/client/audited_commands.h"

#include "resp/reply_items.h"

namespace capstan {

AuditedCommands::~AuditedCommands() {
  for (const Open& command : open_) command.log->outcome(command.entry, "unknown");
}

void AuditedCommands::log_outcomes(uint64_t place, std::string_view reply) {
  const bool is_null = resp::first_reply(reply).is_null;
  std::string_view items = reply.substr(reply.find('\n') + 1);
  size_t skipped = 0;
  std::erase_if(open_, [&](const Open& command) {
    if (command.place != place) return false;
    const bool is_item = command.queued_at && reply.starts_with('*');
    for (; is_item && skipped < *command.queued_at && !items.empty(); ++skipped)
      items.remove_prefix(resp::first_reply(items).bytes.size());
    command.log->outcome(command.entry,
                         command.queued_at && is_null ? "aborted" : AuditLog::outcome_of(is_item ? items : reply));
    return true;
  });
}

}  // namespace capstan
