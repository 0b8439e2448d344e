// One request to the Nitro Secure Module: notes/attestation.md section 1.6; Linux include/uapi/linux/nsm.h.
#include "operations.h"

#include <sys/ioctl.h>

#include <cerrno>
#include <string>

#include "arguments.h"
#include "device-ioctl.h"
#include "device-worker.h"

namespace dstack {

namespace {

constexpr size_t kMaxNsmRequest = 0x1000;
constexpr size_t kMaxNsmResponse = 0x3000;

struct NsmBuffer {
  uint64_t address;
  uint64_t length;
};

struct NsmRaw {
  NsmBuffer request;
  NsmBuffer response;
};

constexpr unsigned long kNsmRaw = _IOWR(0x0A, 0, NsmRaw);

static_assert(sizeof(NsmRaw) == 32 && kNsmRaw == 0xC0200A00, "NSM_IOCTL_RAW");

}  // namespace

Napi::Value NsmRequest(const Napi::CallbackInfo& info) {
  Arguments arguments(info);
  const std::string path = arguments.Path("devicePath");
  Bytes request = arguments.Bytes("request", 1, kMaxNsmRequest);
  const Deadline deadline(arguments.Milliseconds("deadlineMs"));
  if (arguments.failed()) return Napi::Value();
  // The request is not const: the ABI has one buffer type for both directions.
  const auto run = [path, request, deadline](Bytes& response) mutable -> std::optional<Failure> {
    response.assign(kMaxNsmResponse, 0);
    NsmRaw raw{{reinterpret_cast<uintptr_t>(request.data()), request.size()},
               {reinterpret_cast<uintptr_t>(response.data()), response.size()}};
    auto failure = DeviceIoctl(path, kNsmRaw, &raw, deadline);
    if (failure && failure->error_number == EMSGSIZE) failure->message += " (input too large)";
    if (failure) return failure;
    // The driver overwrites the length. Zero, or more than the buffer holds, is invalid.
    if (raw.response.length == 0 || raw.response.length > response.size()) {
      return Failure{FailureCode::kFailed, 0, "ioctl " + path + ": response length out of bounds"};
    }
    response.resize(raw.response.length);
    return std::nullopt;
  };
  return DeviceWorker<Bytes>::Start(info.Env(), "dstack.nsmRequest", run, ToUint8Array);
}

}  // namespace dstack
