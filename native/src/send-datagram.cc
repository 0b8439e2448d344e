// One datagram to a unix socket, which Node cannot send: sd_notify(3).
#include "operations.h"

#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>

#include <algorithm>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <vector>

#include "arguments.h"
#include "failure.h"
#include "unique-fd.h"

namespace dstack {

namespace {

constexpr char kSending[] = "send a datagram";
constexpr size_t kMaxMessage = 4096;
// The receiver usually takes it at once. While its queue is full, this thread waits.
constexpr timeval kLongestWait{1, 0};

}  // namespace

Napi::Value SendDatagram(const Napi::CallbackInfo& info) {
  const Napi::Env env = info.Env();
  Arguments arguments(info);
  sockaddr_un address{};
  // One byte stays zero behind a path; an abstract address begins with zero and has its length.
  const std::vector<uint8_t> name = arguments.Bytes("address", 1, sizeof address.sun_path - 1);
  const std::vector<uint8_t> message = arguments.Bytes("message", 1, kMaxMessage);
  if (arguments.failed()) return Napi::Value();
  address.sun_family = AF_UNIX;
  std::copy(name.begin(), name.end(), address.sun_path);
  const socklen_t length = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + name.size());

  const UniqueFd fd(socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  if (!fd.valid()) return Throw(env, FromErrno(kSending, errno));
  if (setsockopt(fd.get(), SOL_SOCKET, SO_SNDTIMEO, &kLongestWait, sizeof kLongestWait) != 0)
    return Throw(env, FromErrno(kSending, errno));
  ssize_t sent = -1;
  do {
    sent = sendto(fd.get(), message.data(), message.size(), MSG_NOSIGNAL, reinterpret_cast<const sockaddr*>(&address),
                  length);
  } while (sent < 0 && errno == EINTR);
  if (sent < 0) return Throw(env, FromErrno(kSending, errno));
  return env.Undefined();
}

}  // namespace dstack
