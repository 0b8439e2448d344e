#include "nvml.h"

namespace dstack {

std::optional<Failure> Nvml::Check(const std::string& what, int status) const {
  constexpr int kNotSupported = 3;
  constexpr int kDriverNotLoaded = 9;
  if (status == 0) return std::nullopt;
  const bool absent = status == kNotSupported || status == kDriverNotLoaded;
  const char* text = error_text(status);
  return Failure{absent ? FailureCode::kAbsent : FailureCode::kFailed, 0,
                 "NVML, " + what + ": " + (text == nullptr ? "error" : text) + " (" + std::to_string(status) + ")"};
}

std::optional<Failure> OpenNvml(const std::string& path, Nvml* nvml) {
  void* library = dlopen(path.c_str(), RTLD_LAZY | RTLD_LOCAL);
  if (library == nullptr) return Failure{FailureCode::kAbsent, 0, dlerror()};
  int (*init)() = nullptr;
  const bool complete = FindFunction(library, "nvmlInit_v2", &init) &&
                        FindFunction(library, "nvmlErrorString", &nvml->error_text) &&
                        FindFunction(library, "nvmlSystemGetConfComputeState", &nvml->state) &&
                        FindFunction(library, "nvmlDeviceGetCount_v2", &nvml->count) &&
                        FindFunction(library, "nvmlDeviceGetHandleByIndex_v2", &nvml->device) &&
                        FindFunction(library, "nvmlDeviceGetArchitecture", &nvml->architecture) &&
                        FindFunction(library, "nvmlDeviceGetConfComputeGpuCertificate", &nvml->certificates) &&
                        FindFunction(library, "nvmlDeviceGetConfComputeGpuAttestationReport", &nvml->report);
  if (!complete) {
    dlclose(library);
    return Failure{FailureCode::kAbsent, 0, path + " is of a driver without confidential computing"};
  }
  nvml->library = library;
  FindFunction(library, "nvmlSystemGetConfComputeSettings", &nvml->settings);
  return nvml->Check("initialising", init());
}

}  // namespace dstack
