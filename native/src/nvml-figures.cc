// Reads the load of every GPU of this machine: notes/guest-agent.md section 10.
#include "operations.h"

#include <cstring>
#include <string>
#include <utility>
#include <vector>

#include "arguments.h"
#include "device-worker.h"
#include "nvml.h"

namespace dstack {

namespace {

struct PciInfo {
  char short_bus_id[16];
  uint32_t numbers[5];
  char bus_id[32];
};

struct Utilization {
  uint32_t gpu;
  uint32_t memory;
};

struct MemoryInfo {
  // The size of the structure, and its generation in the highest byte.
  uint32_t version;
  uint64_t total;
  uint64_t reserved;
  uint64_t free;
  uint64_t used;
};

static_assert(sizeof(PciInfo) == 68 && offsetof(PciInfo, bus_id) == 36, "nvmlPciInfo_t");
static_assert(sizeof(MemoryInfo) == 40, "nvmlMemory_v2_t");

struct Reading {
  std::string uuid;
  std::string pci_bus_id;
  // By their names in JavaScript.
  std::vector<std::pair<const char*, double>> figures;
  std::vector<std::string> errors;
};

// Calls a function that a driver may lack.
template <typename... Values>
int CallNvml(const Nvml& nvml, const char* name, Values... values) {
  constexpr int kFunctionNotFound = 13;
  int (*function)(Values...) = nullptr;
  return FindFunction(nvml.library, name, &function) ? function(values...) : kFunctionNotFound;
}

// Each question may fail alone: a confidential GPU refuses some, and a lost one all of them.
Reading ReadGpu(const Nvml& nvml, uint32_t index) {
  Reading gpu;
  const auto answered = [&](const char* what, int status) {
    if (auto failure = nvml.Check(what, status)) gpu.errors.push_back(failure->message);
    return status == 0;
  };
  Nvml::Device device = nullptr;
  if (!answered("device", nvml.device(index, &device))) return gpu;
  char uuid[96] = {};
  if (answered("uuid", CallNvml(nvml, "nvmlDeviceGetUUID", device, &uuid[0], uint32_t{sizeof uuid}))) {
    gpu.uuid.assign(uuid, strnlen(uuid, sizeof uuid));
  }
  PciInfo pci{};
  if (answered("PCI address", CallNvml(nvml, "nvmlDeviceGetPciInfo_v3", device, &pci))) {
    gpu.pci_bus_id.assign(pci.bus_id, strnlen(pci.bus_id, sizeof pci.bus_id));
  }
  Utilization utilization{};
  if (answered("utilization", CallNvml(nvml, "nvmlDeviceGetUtilizationRates", device, &utilization))) {
    gpu.figures.emplace_back("utilizationGpu", utilization.gpu);
    gpu.figures.emplace_back("utilizationMemory", utilization.memory);
  }
  MemoryInfo memory{};
  memory.version = sizeof memory | 2u << 24;
  if (answered("memory", CallNvml(nvml, "nvmlDeviceGetMemoryInfo_v2", device, &memory))) {
    gpu.figures.emplace_back("memoryTotalBytes", static_cast<double>(memory.total));
    gpu.figures.emplace_back("memoryUsedBytes", static_cast<double>(memory.used));
    gpu.figures.emplace_back("memoryFreeBytes", static_cast<double>(memory.free));
  }
  constexpr uint32_t kSensorOfDie = 0;
  uint32_t value = 0;
  if (answered("temperature", CallNvml(nvml, "nvmlDeviceGetTemperature", device, kSensorOfDie, &value))) {
    gpu.figures.emplace_back("temperatureC", value);
  }
  if (answered("power", CallNvml(nvml, "nvmlDeviceGetPowerUsage", device, &value))) {
    gpu.figures.emplace_back("powerUsageMw", value);
  }
  return gpu;
}

struct Readings {
  std::vector<Reading> gpus;
  std::optional<bool> ready;
  std::optional<bool> enabled;
};

Napi::Value ToFigures(Napi::Env env, const Readings& readings) {
  Napi::Object result = Napi::Object::New(env);
  Napi::Array list = Napi::Array::New(env);
  if (result.IsEmpty() || list.IsEmpty()) return Napi::Value();
  for (uint32_t index = 0; index < readings.gpus.size(); index++) {
    const Reading& gpu = readings.gpus[index];
    Napi::Object entry = Napi::Object::New(env);
    Napi::Array errors = Napi::Array::New(env);
    if (entry.IsEmpty() || errors.IsEmpty()) return Napi::Value();
    for (uint32_t at = 0; at < gpu.errors.size(); at++) errors.Set(at, gpu.errors[at]);
    entry.Set("index", index);
    entry.Set("uuid", gpu.uuid);
    entry.Set("pciBusId", gpu.pci_bus_id);
    for (const auto& [name, value] : gpu.figures) entry.Set(name, value);
    entry.Set("errors", errors);
    list.Set(index, entry);
  }
  result.Set("gpus", list);
  if (readings.ready) result.Set("ccReady", *readings.ready);
  if (readings.enabled) result.Set("ccEnabled", *readings.enabled);
  return result;
}

}  // namespace

Napi::Value NvmlFigures(const Napi::CallbackInfo& info) {
  Arguments arguments(info);
  const std::string path = arguments.Path("libraryPath");
  if (arguments.failed()) return Napi::Value();
  const auto run = [path](Readings& readings) -> std::optional<Failure> {
    Nvml nvml{};
    if (auto failure = OpenNvml(path, &nvml)) return failure;
    uint32_t count = 0;
    if (auto failure = nvml.Check("counting GPUs", nvml.count(&count))) return failure;
    if (count > Nvml::kMaxGpus) return Failure{FailureCode::kFailed, 0, "NVML finds more than 64 GPUs"};
    Nvml::State state{};
    if (nvml.state(&state) == 0) readings.enabled = state.confidential != 0;
    uint32_t ready = 0;
    if (CallNvml(nvml, "nvmlSystemGetConfComputeGpusReadyState", &ready) == 0) readings.ready = ready != 0;
    for (uint32_t index = 0; index < count; index++) readings.gpus.push_back(ReadGpu(nvml, index));
    return std::nullopt;
  };
  return DeviceWorker<Readings>::Start(info.Env(), "dstack.nvmlFigures", run, ToFigures);
}

}  // namespace dstack
