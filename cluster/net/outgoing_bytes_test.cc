#include "cluster/net/outgoing_bytes.h"

#include <boost/test/unit_test.hpp>

#include "base/random.h"
#include "cluster/net/message_codec.h"

namespace capstan::cluster {

BOOST_AUTO_TEST_SUITE(outgoing_bytes_test)

BOOST_AUTO_TEST_CASE(bytes_leave_in_their_order) {
  Random random(1);
  OutgoingBytes queue;
  std::string expected;
  for (int step = 0; step < 300; ++step) {
    OutgoingBytes added;
    for (uint64_t left = random.below(4); left > 0; --left) {
      const std::string bytes(random.below(random.chance(0.2) ? 2 * kLargeBytes : 100),
                              static_cast<char>(random.next()));
      const bool shares = random.chance(0.3);
      shares ? added.append_bulk(SharedBytes(bytes)) : added.tail().append(bytes);
      expected += shares ? "$" + std::to_string(bytes.size()) + "\r\n" + bytes + "\r\n" : bytes;
    }
    queue.take_all(added);
    BOOST_REQUIRE(added.empty() && queue.size() == expected.size());
    const size_t count = random.chance(0.2) ? expected.size() : random.below(expected.size() + 1);
    resp::OutputBuffer out;
    queue.move_front(count, out);
    BOOST_REQUIRE(out.view() == std::string_view(expected).substr(0, count));
    expected.erase(0, count);
  }
}

BOOST_AUTO_TEST_CASE(all_followers_get_a_large_entry_from_one_buffer) {
  const SharedBytes record(std::string(kLargeBytes, 'x'));
  const consensus::Message message{.entries = {{.term = 1, .record = record.view(), .shared = &record}}};
  resp::OutputBuffer copied;
  encode_message(3, message, copied);
  const uint64_t before = SharedBytes::total_bytes();
  for (std::vector<OutgoingBytes> links(4); OutgoingBytes & link : links) {
    encode_message(3, message, link);
    BOOST_TEST(SharedBytes::total_bytes() - before + link.memory_bytes() < 4096u);
    resp::OutputBuffer sent;
    link.move_front(link.size(), sent);
    BOOST_TEST((sent.view() == copied.view()));
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::cluster
