// RTMR[index] := SHA384(RTMR[index] || digest) through sysfs: notes/attestation.md section 1.4;
// Linux Documentation/ABI/testing/sysfs-devices-virtual-misc-tdx_guest.
#include "operations.h"

#include <cerrno>
#include <string>

#include "arguments.h"
#include "deadline.h"
#include "device-worker.h"
#include "interrupt-at.h"
#include "tdx-guest.h"
#include "unique-fd.h"

namespace dstack {

Napi::Value SysfsExtendRtmr(const Napi::CallbackInfo& info) {
  Arguments arguments(info);
  const std::string directory = arguments.Path("directory");
  const uint32_t index = arguments.Integer("index", 0, kRtmrLast);
  const Bytes digest = arguments.Bytes("digest", kRtmrDigestBytes, kRtmrDigestBytes);
  const Deadline deadline(arguments.Milliseconds("deadlineMs"));
  if (arguments.failed()) return Napi::Value();
  const std::string path = directory + "/rtmr" + std::to_string(index) + ":sha384";
  const auto run = [path, digest, deadline](std::nullptr_t) -> std::optional<Failure> {
    const std::string what = "write " + path;
    if (deadline.Passed()) return TimedOut(what);
    const InterruptAt interruption(deadline);
    const UniqueFd fd = UniqueFd::Open(path, O_WRONLY);
    if (!fd.valid()) return FromErrno("open " + path, errno);
    for (;;) {
      const ssize_t length = write(fd.get(), digest.data(), digest.size());
      const int error_number = errno;
      if (length == static_cast<ssize_t>(digest.size())) return std::nullopt;
      if (length >= 0) return Failure{FailureCode::kFailed, 0, what + ": the digest was not taken whole"};
      // EBUSY comes before anything is extended; any other failure is final, for an extension must not happen twice.
      if (error_number != EBUSY || !deadline.Sleep(kBusyWaitMs)) return FromErrnoOrDeadline(what, error_number, deadline);
    }
  };
  return DeviceWorker<std::nullptr_t>::Start(info.Env(), "dstack.sysfsExtendRtmr", run, ToNull);
}

}  // namespace dstack
