// capstan-cloud-volume IMAGE FILE: makes FILE show the bytes of IMAGE, with the latency and the budget of a cloud disk.
// redis-tests/testbed/machines/cloud_machines.py puts it below a loop device. A sync is free, because such a disk has
// no volatile cache.
//
// Each line of the standard input replaces the limits. It has five numbers, of which 0 means no limit or no latency:
//   requests a second, bytes a second, bytes read a second, seconds for a read, seconds for a write
// The program prints "ok" when FILE is mounted, and when a line has taken effect. It ends when its input does.

#define FUSE_USE_VERSION 35

#include <fcntl.h>
#include <fuse_lowlevel.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <iostream>
#include <map>
#include <sstream>
#include <string>
#include <vector>

namespace capstan::bench {
namespace {

double now_s() { return std::chrono::duration<double>(std::chrono::steady_clock::now().time_since_epoch()).count(); }

// A token bucket.
struct RateLimit {
  static constexpr double kBurstSeconds = 0.1;

  // Returns the time at which the rate allows `amount` more.
  double reserve(double amount, double now) {
    if (per_second == 0) return now;
    reserved_until = std::max(reserved_until, now - kBurstSeconds) + amount / per_second;
    return std::max(now, reserved_until);
  }

  double per_second = 0;
  double reserved_until = 0;
};

struct Limits {
  RateLimit requests;
  RateLimit bytes;
  RateLimit read_bytes;
  double read_seconds = 0;
  double write_seconds = 0;
};

// Delays the replies to the kernel's reads and writes.
class Volume {
 public:
  explicit Volume(int image) : image_(image) {}

  void set_limits(const Limits& limits) { limits_ = limits; }

  void describe(fuse_req_t handle) const {
    constexpr double kValidSeconds = 1e6;
    struct stat status {};
    if (fstat(image_, &status) == 0) {
      fuse_reply_attr(handle, &status, kValidSeconds);
    } else {
      fuse_reply_err(handle, errno);
    }
  }

  void read(fuse_req_t handle, size_t size, off_t offset) { delay({handle, false, size, offset}); }

  void write(fuse_req_t handle, const char* bytes, size_t size, off_t offset) {
    if (pwrite(image_, bytes, size, offset) == static_cast<ssize_t>(size)) {
      delay({handle, true, size, offset});
    } else {
      fuse_reply_err(handle, EIO);
    }
  }

  // Sends the replies that are due. Returns the time until the next call, which is below a second.
  timespec reply_to_due_requests() {
    constexpr double kLongestPause = 0.5;
    while (!waiting_.empty() && waiting_.begin()->first <= now_s()) {
      reply(waiting_.begin()->second);
      waiting_.erase(waiting_.begin());
    }
    const double pause = waiting_.empty() ? kLongestPause : waiting_.begin()->first - now_s();
    return {0, static_cast<long>(1e9 * std::clamp(pause, 0.0, kLongestPause))};
  }

 private:
  struct Request {
    fuse_req_t handle;
    bool is_write;
    size_t size;
    off_t offset;
  };

  void delay(const Request& request) {
    const double now = now_s();
    const auto size = static_cast<double>(request.size);
    double start = std::max(limits_.requests.reserve(1, now), limits_.bytes.reserve(size, now));
    if (!request.is_write) start = std::max(start, limits_.read_bytes.reserve(size, now));
    waiting_.emplace(start + (request.is_write ? limits_.write_seconds : limits_.read_seconds), request);
  }

  void reply(const Request& request) {
    if (request.is_write) {
      fuse_reply_write(request.handle, request.size);
      return;
    }
    buffer_.resize(std::max(buffer_.size(), request.size));
    const ssize_t size = pread(image_, buffer_.data(), request.size, request.offset);
    if (size >= 0) {
      fuse_reply_buf(request.handle, buffer_.data(), static_cast<size_t>(size));
    } else {
      fuse_reply_err(request.handle, errno);
    }
  }

  const int image_;
  Limits limits_;
  std::multimap<double, Request> waiting_;  // by the time of the reply
  std::vector<char> buffer_;
};

Volume& volume_of(fuse_req_t handle) { return *static_cast<Volume*>(fuse_req_userdata(handle)); }

fuse_lowlevel_ops volume_operations() {
  fuse_lowlevel_ops operations{};
  operations.init = [](void*, fuse_conn_info* connection) {
    constexpr unsigned kMaxInFlight = 256;  // more than the loop device sends
    connection->max_background = kMaxInFlight;
    connection->congestion_threshold = kMaxInFlight;
  };
  operations.getattr = [](fuse_req_t handle, fuse_ino_t, fuse_file_info*) { volume_of(handle).describe(handle); };
  operations.read = [](fuse_req_t handle, fuse_ino_t, size_t size, off_t offset, fuse_file_info*) {
    volume_of(handle).read(handle, size, offset);
  };
  operations.write = [](fuse_req_t handle, fuse_ino_t, const char* bytes, size_t size, off_t offset, fuse_file_info*) {
    volume_of(handle).write(handle, bytes, size, offset);
  };
  return operations;
}

bool parse_limits(const std::string& line, Limits& limits) {
  std::istringstream words(line);
  for (double* number : {&limits.requests.per_second, &limits.bytes.per_second, &limits.read_bytes.per_second,
                         &limits.read_seconds, &limits.write_seconds}) {
    if (!(words >> *number) || *number < 0) return false;
  }
  std::string rest;
  return !(words >> rest);
}

void acknowledge() { std::cout << "ok" << std::endl; }

// Runs until the input ends or the file is no longer in use. Returns the exit status.
int serve(fuse_session* session, Volume& volume) {
  std::array<pollfd, 2> sources{{{fuse_session_fd(session), POLLIN, 0}, {STDIN_FILENO, POLLIN, 0}}};
  const auto& [kernel, input] = sources;
  static fuse_buf buffer{};  // libfuse allocates its memory once
  while (fuse_session_exited(session) == 0) {
    const timespec pause = volume.reply_to_due_requests();
    if (ppoll(sources.data(), sources.size(), &pause, nullptr) <= 0) continue;
    if (kernel.revents != 0 && fuse_session_receive_buf(session, &buffer) > 0)
      fuse_session_process_buf(session, &buffer);
    if (input.revents == 0) continue;
    std::string line;
    if (!std::getline(std::cin, line)) break;
    Limits limits;
    if (!parse_limits(line, limits)) {
      std::cerr << "capstan-cloud-volume: expected five numbers that are not negative, but got: " << line << "\n";
      return EXIT_FAILURE;
    }
    volume.set_limits(limits);
    acknowledge();
  }
  return EXIT_SUCCESS;
}

int main_of(int argc, char** argv) {
  if (argc != 3) {
    std::cerr << "usage: capstan-cloud-volume IMAGE FILE\n";
    return EXIT_FAILURE;
  }
  const int image = open(argv[1], O_RDWR);
  if (image < 0) {
    std::perror(argv[1]);
    return EXIT_FAILURE;
  }
  posix_fadvise(image, 0, 0, POSIX_FADV_RANDOM);
  std::setvbuf(stdin, nullptr, _IONBF, 0);  // ppoll() would not see a buffered line
  prctl(PR_SET_TIMERSLACK, 100'000);        // in nanoseconds; replies that are due close together share a wake-up
  // The owner needs the disk while it cleans up after these signals.
  for (const int number : {SIGINT, SIGTERM, SIGHUP, SIGPIPE}) std::signal(number, SIG_IGN);

  Volume volume(image);
  const fuse_lowlevel_ops operations = volume_operations();
  fuse_args arguments = FUSE_ARGS_INIT(1, argv);
  fuse_session* const session = fuse_session_new(&arguments, &operations, sizeof operations, &volume);
  if (session == nullptr || fuse_session_mount(session, argv[2]) != 0) return EXIT_FAILURE;  // libfuse has said why
  acknowledge();
  const int status = serve(session, volume);
  // The last process of a mount namespace unmounts its file systems as it exits. Their writes would wait for this
  // process forever if the connection were still open.
  fuse_session_destroy(session);
  return status;
}

}  // namespace
}  // namespace capstan::bench

int main(int argc, char** argv) { return capstan::bench::main_of(argc, argv); }
