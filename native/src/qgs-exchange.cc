// One message to the quote generation service of the host and its answer, over vsock: notes/attestation.md
// section 1.3.
#include "operations.h"

#include <poll.h>
#include <sys/socket.h>

#include <cerrno>
#include <string>

#include "arguments.h"
#include "deadline.h"
#include "device-answer.h"
#include "device-worker.h"
#include "unique-fd.h"
#include "vsock-socket.h"

namespace dstack {

namespace {

constexpr size_t kMaxFrame = 16384;
constexpr size_t kLengthBytes = 4;

std::optional<Failure> SendAll(int fd, const Bytes& bytes, const Deadline& deadline, const std::string& what) {
  for (size_t sent = 0; sent < bytes.size();) {
    const ssize_t length = send(fd, bytes.data() + sent, bytes.size() - sent, MSG_NOSIGNAL);
    if (length >= 0) {
      sent += static_cast<size_t>(length);
    } else if (errno == EAGAIN) {
      if (auto failure = AwaitReady(fd, POLLOUT, deadline, what)) return failure;
    } else if (errno != EINTR) {
      return FromErrno("send " + what, errno);
    }
  }
  return std::nullopt;
}

std::optional<Failure> ReceiveAll(int fd, Bytes* bytes, const Deadline& deadline, const std::string& what) {
  for (size_t received = 0; received < bytes->size();) {
    // Waits first, so that a peer that sends byte by byte cannot stretch the deadline.
    if (auto failure = AwaitReady(fd, POLLIN, deadline, what)) return failure;
    if (deadline.Passed()) return TimedOut(what);
    const ssize_t length = recv(fd, bytes->data() + received, bytes->size() - received, 0);
    if (length > 0) {
      received += static_cast<size_t>(length);
    } else if (length == 0) {
      return Failure{FailureCode::kFailed, 0, what + ": closed before the answer was whole"};
    } else if (errno != EAGAIN && errno != EINTR) {
      return FromErrno("receive " + what, errno);
    }
  }
  return std::nullopt;
}

// A frame is a big-endian length and that many bytes.
std::optional<Failure> ExchangeFrames(VsockAddress address, const Bytes& message, const Deadline& deadline, Bytes& answer) {
  const std::string what = VsockText(address);
  const uint32_t size = static_cast<uint32_t>(message.size());
  Bytes frame{static_cast<uint8_t>(size >> 24), static_cast<uint8_t>(size >> 16),
              static_cast<uint8_t>(size >> 8), static_cast<uint8_t>(size)};
  frame.insert(frame.end(), message.begin(), message.end());
  UniqueFd socket;
  if (auto failure = ConnectVsock(address, deadline, &socket)) return failure;
  if (auto failure = SendAll(socket.get(), frame, deadline, what)) return failure;
  Bytes length(kLengthBytes);
  if (auto failure = ReceiveAll(socket.get(), &length, deadline, what)) return failure;
  const size_t announced = BigEndian32(length.data());
  if (announced == 0 || announced > kMaxFrame) {
    return Failure{FailureCode::kFailed, 0, what + ": an answer of " + std::to_string(announced) + " bytes"};
  }
  answer.assign(announced, 0);
  return ReceiveAll(socket.get(), &answer, deadline, what);
}

}  // namespace

Napi::Value QgsExchange(const Napi::CallbackInfo& info) {
  Arguments arguments(info);
  const uint32_t cid = arguments.Integer("cid", 0, UINT32_MAX);
  const uint32_t port = arguments.Integer("port", 1, UINT32_MAX);
  const Bytes message = arguments.Bytes("message", 1, kMaxFrame);
  const Deadline deadline(arguments.Milliseconds("deadlineMs"));
  if (arguments.failed()) return Napi::Value();
  const auto run = [cid, port, message, deadline](Bytes& answer) {
    return ExchangeFrames(VsockAddress{cid, port}, message, deadline, answer);
  };
  return DeviceWorker<Bytes>::Start(info.Env(), "dstack.qgsExchange", run, ToUint8Array);
}

}  // namespace dstack
