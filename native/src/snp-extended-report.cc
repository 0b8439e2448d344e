// An SEV-SNP report with the certificates the host keeps for it: notes/attestation.md section 1.9; Linux
// include/uapi/linux/sev-guest.h; the response itself is AMD 56860, table "MSG_REPORT_RSP Message Structure".
#include "operations.h"

#include <sys/ioctl.h>

#include <algorithm>
#include <string>

#include "arguments.h"
#include "device-answer.h"
#include "device-ioctl.h"
#include "device-worker.h"

namespace dstack {

namespace {

constexpr size_t kSnpReportData = 64;
constexpr size_t kReport = 1184;
constexpr size_t kReportOffset = 32;
// The most the driver takes, SEV_FW_BLOB_MAX_SIZE.
constexpr size_t kCertificates = 0x4000;

struct ReportRequest {
  uint8_t user_data[kSnpReportData];
  uint32_t vmpl;
  uint8_t reserved[28];
};

struct ExtendedReportRequest {
  ReportRequest data;
  uint64_t certificates_address;
  uint32_t certificates_length;
};

struct ReportResponse {
  uint8_t data[4000];
};

struct GuestRequest {
  uint8_t message_version;
  uint64_t request;
  uint64_t response;
  uint32_t firmware_error;
  uint32_t hypervisor_error;
};

constexpr unsigned long kGetExtendedReport = _IOWR('S', 2, GuestRequest);

static_assert(sizeof(ReportRequest) == 96 && sizeof(ExtendedReportRequest) == 112, "struct snp_ext_report_req");
static_assert(sizeof(GuestRequest) == 32 && kGetExtendedReport == 0xC0205302, "SNP_GET_EXT_REPORT");

struct ExtendedReport {
  Bytes report;
  Bytes certificates;
};

Napi::Value ToExtendedReport(Napi::Env env, const ExtendedReport& output) {
  const Napi::Value report = ToUint8Array(env, output.report);
  const Napi::Value certificates = ToUint8Array(env, output.certificates);
  if (report.IsEmpty() || certificates.IsEmpty()) return Napi::Value();
  Napi::Object result = Napi::Object::New(env);
  result.Set("report", report);
  result.Set("certificates", certificates);
  return result;
}

}  // namespace

Napi::Value SnpExtendedReport(const Napi::CallbackInfo& info) {
  Arguments arguments(info);
  const std::string path = arguments.Path("devicePath");
  const Bytes report_data = arguments.Bytes("reportData", kSnpReportData, kSnpReportData);
  const Deadline deadline(arguments.Milliseconds("deadlineMs"));
  if (arguments.failed()) return Napi::Value();
  const auto run = [path, report_data, deadline](ExtendedReport& output) -> std::optional<Failure> {
    output.certificates.assign(kCertificates, 0);
    ExtendedReportRequest request{};
    std::copy(report_data.begin(), report_data.end(), request.data.user_data);
    request.certificates_address = reinterpret_cast<uintptr_t>(output.certificates.data());
    request.certificates_length = kCertificates;
    ReportResponse response{};
    GuestRequest guest{};
    guest.message_version = 1;
    guest.request = reinterpret_cast<uintptr_t>(&request);
    guest.response = reinterpret_cast<uintptr_t>(&response);
    if (auto failure = DeviceIoctl(path, kGetExtendedReport, &guest, deadline)) {
      failure->message += " (firmware error " + std::to_string(guest.firmware_error) + ", hypervisor error " +
                          std::to_string(guest.hypervisor_error) + ")";
      return failure;
    }
    // status u32, report size u32, 24 reserved bytes, the report.
    const uint32_t status = LittleEndian32(response.data);
    const uint32_t size = LittleEndian32(response.data + 4);
    if (status != 0 || size != kReport) {
      return Failure{FailureCode::kFailed, 0, "ioctl " + path + ": status " + std::to_string(status) + ", a report of " + std::to_string(size) + " bytes"};
    }
    output.report.assign(response.data + kReportOffset, response.data + kReportOffset + kReport);
    return std::nullopt;
  };
  return DeviceWorker<ExtendedReport>::Start(info.Env(), "dstack.snpExtendedReport", run, ToExtendedReport);
}

}  // namespace dstack
