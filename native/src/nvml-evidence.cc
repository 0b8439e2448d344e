// Has every GPU of this machine sign a nonce: notes/gpu-evidence.md section 1.1.
#include "operations.h"

#include <algorithm>
#include <string>
#include <vector>

#include "arguments.h"
#include "deadline.h"
#include "device-worker.h"
#include "nvml.h"

namespace dstack {

namespace {

struct Gpu {
  uint32_t architecture;
  std::vector<uint8_t> report;
  std::vector<uint8_t> certificates;
};

bool IsProtectedPcie(const Nvml& nvml) {
  Nvml::Settings settings{};
  settings.version = sizeof settings | 1u << 24;
  return nvml.settings != nullptr && nvml.settings(&settings) == 0 && settings.multi_gpu_mode == 1;
}

std::optional<Failure> AskGpu(const Nvml& nvml, uint32_t index, const Bytes& nonce, const Deadline& deadline, Gpu* gpu) {
  const std::string name = "GPU " + std::to_string(index);
  // A call of the library cannot be interrupted.
  if (deadline.Passed()) return TimedOut("NVML, " + name);
  Nvml::Device device = nullptr;
  Nvml::Certificates chain{};
  Nvml::Report report{};
  std::copy(nonce.begin(), nonce.end(), report.nonce);
  if (auto failure = nvml.Check(name, nvml.device(index, &device))) return failure;
  if (auto failure = nvml.Check("model of " + name, nvml.architecture(device, &gpu->architecture))) return failure;
  if (auto failure = nvml.Check("certificates of " + name, nvml.certificates(device, &chain))) return failure;
  if (auto failure = nvml.Check("report of " + name, nvml.report(device, &report))) return failure;
  if (report.size == 0 || report.size > sizeof report.bytes || chain.size == 0 || chain.size > sizeof chain.pem) {
    return Failure{FailureCode::kFailed, 0, "NVML, " + name + ": length of the answer out of bounds"};
  }
  gpu->report.assign(report.bytes, report.bytes + report.size);
  gpu->certificates.assign(chain.pem, std::find(chain.pem, chain.pem + chain.size, 0));
  return std::nullopt;
}

Napi::Value ToGpuList(Napi::Env env, const std::vector<Gpu>& gpus) {
  Napi::Array list = Napi::Array::New(env);
  for (uint32_t index = 0; index < gpus.size(); index++) {
    Napi::Object entry = Napi::Object::New(env);
    const Napi::Value report = ToUint8Array(env, gpus[index].report);
    const Napi::Value certificates = ToUint8Array(env, gpus[index].certificates);
    if (list.IsEmpty() || entry.IsEmpty() || report.IsEmpty() || certificates.IsEmpty()) return Napi::Value();
    entry.Set("architecture", gpus[index].architecture);
    entry.Set("report", report);
    entry.Set("certificates", certificates);
    list.Set(index, entry);
  }
  return list;
}

}  // namespace

Napi::Value NvmlEvidence(const Napi::CallbackInfo& info) {
  Arguments arguments(info);
  const std::string path = arguments.Path("libraryPath");
  const Bytes nonce = arguments.Bytes("nonce", sizeof Nvml::Report::nonce, sizeof Nvml::Report::nonce);
  const Deadline deadline(arguments.Milliseconds("deadlineMs"));
  if (arguments.failed()) return Napi::Value();
  const auto run = [path, nonce, deadline](std::vector<Gpu>& gpus) -> std::optional<Failure> {
    Nvml nvml{};
    if (auto failure = OpenNvml(path, &nvml)) return failure;
    uint32_t count = 0;
    if (auto failure = nvml.Check("counting GPUs", nvml.count(&count))) return failure;
    if (count == 0) return Failure{FailureCode::kAbsent, 0, "NVML finds no GPU"};
    if (count > Nvml::kMaxGpus) return Failure{FailureCode::kFailed, 0, "NVML finds more than 64 GPUs"};
    Nvml::State state{};
    if (auto failure = nvml.Check("reading the mode", nvml.state(&state))) return failure;
    if (state.confidential == 0 && !IsProtectedPcie(nvml)) {
      return Failure{FailureCode::kAbsent, 0, "the GPUs are not in confidential mode"};
    }
    gpus.resize(count);
    for (uint32_t index = 0; index < count; index++) {
      if (auto failure = AskGpu(nvml, index, nonce, deadline, &gpus[index])) return failure;
    }
    return std::nullopt;
  };
  return DeviceWorker<std::vector<Gpu>>::Start(info.Env(), "dstack.nvmlEvidence", run, ToGpuList);
}

}  // namespace dstack
