// RTMR[index] := SHA384(RTMR[index] || digest) through /dev/tdx_guest: notes/attestation.md sections 1.2 and 1.4.
#include "operations.h"

#include <algorithm>
#include <cerrno>
#include <string>

#include "arguments.h"
#include "device-ioctl.h"
#include "device-worker.h"
#include "tdx-guest.h"

namespace dstack {

Napi::Value TdxExtendRtmr(const Napi::CallbackInfo& info) {
  Arguments arguments(info);
  const std::string path = arguments.Path("devicePath");
  const uint32_t index = arguments.Integer("index", 0, kRtmrLast);
  const Bytes digest = arguments.Bytes("digest", kRtmrDigestBytes, kRtmrDigestBytes);
  const Deadline deadline(arguments.Milliseconds("deadlineMs"));
  if (arguments.failed()) return Napi::Value();
  const auto run = [path, index, digest, deadline](std::nullptr_t) -> std::optional<Failure> {
    TdxExtendRequest request{};
    std::copy(digest.begin(), digest.end(), request.digest);
    request.index = static_cast<uint8_t>(index);
    auto failure = DeviceIoctl(path, kTdxExtendRtmr, &request, deadline);
    if (failure && failure->error_number == EINVAL) failure->message += " (RTMR index not extensible)";
    return failure;
  };
  return DeviceWorker<std::nullptr_t>::Start(info.Env(), "dstack.tdxExtendRtmr", run, ToNull);
}

}  // namespace dstack
