// A pipe in front of a file, with a thread that copies from one to the other. A write to a regular file waits for its
// disk whatever O_NONBLOCK says, and libuv's threads may all be waiting for another disk.
#include "operations.h"

#include <fcntl.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cerrno>
#include <climits>
#include <memory>

#include "arguments.h"
#include "detached-thread.h"
#include "failure.h"
#include "unique-fd.h"

namespace dstack {

namespace {

// One read can empty a pipe of the default capacity (pipe(7)).
constexpr size_t kPipeBytes = 65536;
// Lines that come in this time after a write share the next one, so that a busy writer seldom wakes the thread.
constexpr useconds_t kGatherMicroseconds = 2000;
constexpr useconds_t kAgainMicroseconds = 20000;

using Count = std::shared_ptr<std::atomic<uint64_t>>;

struct Relay {
  UniqueFd pipe;
  UniqueFd file;
  Count written;
};

// Tries until all is written, since a disk that is full or failing may recover.
void WriteWhole(const Relay& relay, const char* bytes, size_t length) {
  for (size_t at = 0; at < length;) {
    const ssize_t written = write(relay.file.get(), bytes + at, length - at);
    if (written <= 0) {
      usleep(kAgainMicroseconds);
      continue;
    }
    at += static_cast<size_t>(written);
    *relay.written += static_cast<uint64_t>(written);
  }
}

// Touches no JavaScript, so it may outlive the environment that started it.
void* RunRelay(void* started) {
  const std::unique_ptr<Relay> relay(static_cast<Relay*>(started));
  std::array<char, kPipeBytes> piece;
  for (;;) {
    const ssize_t length = read(relay->pipe.get(), piece.data(), piece.size());
    if (length <= 0) return nullptr;
    WriteWhole(*relay, piece.data(), static_cast<size_t>(length));
    usleep(kGatherMicroseconds);
  }
}

}  // namespace

Napi::Value RelayWrites(const Napi::CallbackInfo& info) {
  const Napi::Env env = info.Env();
  Arguments arguments(info);
  const uint32_t fd = arguments.Integer("fd", 0, INT_MAX);
  if (arguments.failed()) return Napi::Value();
  UniqueFd file(fcntl(static_cast<int>(fd), F_DUPFD_CLOEXEC, 0));
  if (!file.valid()) return Throw(env, FromErrno("duplicate", errno));
  int ends[2];
  if (pipe2(ends, O_CLOEXEC) != 0) return Throw(env, FromErrno("pipe", errno));
  UniqueFd reader(ends[0]);
  UniqueFd writer(ends[1]);
  if (fcntl(writer.get(), F_SETFL, O_NONBLOCK) != 0) return Throw(env, FromErrno("pipe", errno));

  const Count written = std::make_shared<std::atomic<uint64_t>>(0);
  auto* const relay = new Relay{std::move(reader), std::move(file), written};
  if (const int error_number = StartDetachedThread(RunRelay, relay); error_number != 0) {
    delete relay;
    return Throw(env, FromErrno("thread", error_number));
  }

  const auto count = [written](const Napi::CallbackInfo& call) {
    return Napi::Number::New(call.Env(), static_cast<double>(written->load()));
  };
  Napi::Object result = Napi::Object::New(env);
  result.Set("written", Napi::Function::New(env, count, "written"));
  result.Set("fd", writer.Release());
  return result;
}

}  // namespace dstack
