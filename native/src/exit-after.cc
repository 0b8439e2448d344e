// exit(3) waits for libuv's threads, and one that waits for a disk may never return. _exit(2) waits for none.
#include "operations.h"

#include <unistd.h>

#include <memory>

#include "arguments.h"
#include "detached-thread.h"
#include "failure.h"

namespace dstack {

namespace {

struct LateExit {
  int status;
  useconds_t microseconds;
};

void* RunLateExit(void* started) {
  const std::unique_ptr<LateExit> late(static_cast<LateExit*>(started));
  usleep(late->microseconds);
  _exit(late->status);
}

}  // namespace

Napi::Value ExitAfter(const Napi::CallbackInfo& info) {
  Arguments arguments(info);
  const uint32_t status = arguments.Integer("status", 0, 255);
  const uint32_t delay_ms = arguments.Milliseconds("delayMs");
  if (arguments.failed()) return Napi::Value();
  auto* const late = new LateExit{static_cast<int>(status), delay_ms * 1000};
  if (const int error_number = StartDetachedThread(RunLateExit, late); error_number != 0) {
    delete late;
    return Throw(info.Env(), FromErrno("thread", error_number));
  }
  return info.Env().Undefined();
}

}  // namespace dstack
