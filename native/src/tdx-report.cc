// A TDREPORT from /dev/tdx_guest: notes/attestation.md section 1.2.
#include "operations.h"

#include <algorithm>
#include <string>

#include "arguments.h"
#include "device-ioctl.h"
#include "device-worker.h"
#include "tdx-guest.h"

namespace dstack {

Napi::Value TdxReport(const Napi::CallbackInfo& info) {
  Arguments arguments(info);
  const std::string path = arguments.Path("devicePath");
  const Bytes report_data = arguments.Bytes("reportData", kTdxReportDataBytes, kTdxReportDataBytes);
  const Deadline deadline(arguments.Milliseconds("deadlineMs"));
  if (arguments.failed()) return Napi::Value();
  const auto run = [path, report_data, deadline](Bytes& report) -> std::optional<Failure> {
    TdxReportRequest request{};
    std::copy(report_data.begin(), report_data.end(), request.report_data);
    if (auto failure = DeviceIoctl(path, kTdxGetReport, &request, deadline)) return failure;
    report.assign(request.td_report, request.td_report + kTdxReportBytes);
    return std::nullopt;
  };
  return DeviceWorker<Bytes>::Start(info.Env(), "dstack.tdxReport", run, ToUint8Array);
}

}  // namespace dstack
