#include "server/commands/admin/cluster/map_replies.h"

#include <utility>

#include "server/client/session.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"

namespace capstan {

Outcome on_first_worker(Call& call, std::function<void(Node&, const SendReply&)> action) {
  Worker& worker = worker_of(*call.session);
  worker.post(0, [run = std::move(action), to = worker.index(), later = LaterReply(*call.session)](Worker& zero) {
    run(zero.node(), [&zero, to, later](const WriteReply& write) {
      resp::OutputBuffer out;
      resp::Writer writer(out, later.protocol());
      write(writer);
      zero.post(to, [later, bytes = std::string(out.view())](Worker&) { later.send(bytes); });
    });
  });
  return Outcome::kLater;
}

void send_outcome(const SendReply& send, const Result<>& outcome) {
  send([&outcome](resp::Writer& writer) { outcome ? writer.ok() : writer.error(outcome.error().message); });
}

void write_entry(resp::Writer& writer, std::string_view name, std::string_view text) {
  writer.bulk(name);
  writer.bulk(text);
}

void write_entry(resp::Writer& writer, std::string_view name, uint64_t number) {
  writer.bulk(name);
  writer.integer(static_cast<int64_t>(number));
}

void write_entry(resp::Writer& writer, std::string_view name, const std::vector<std::string>& list) {
  writer.bulk(name);
  writer.array(list.size());
  for (const std::string& text : list) writer.bulk(text);
}

}  // namespace capstan
