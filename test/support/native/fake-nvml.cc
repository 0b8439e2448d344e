// Stands in for libnvidia-ml.so.1, with two GPUs. It answers from files beside itself: `mode`, and `<GPU>.pem` and
// `<GPU>-<nonce in hex>.report`. Structures are written by the offsets of NVIDIA's nvml.h, not by the addon's own types.
#include <dlfcn.h>
#include <unistd.h>

#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <cstring>

// Returns the length of the whole file, which may be more than `max`.
static uint32_t Read(const char* name, void* into, size_t max) {
  Dl_info self;
  dladdr(reinterpret_cast<void*>(Read), &self);
  char path[4096];
  snprintf(path, sizeof path, "%.*s/%s", static_cast<int>(strrchr(self.dli_fname, '/') - self.dli_fname), self.dli_fname, name);
  FILE* file = fopen(path, "rb");
  if (file == nullptr) return 0;
  uint32_t length = fread(into, 1, max, file);
  while (fgetc(file) != EOF) length++;
  fclose(file);
  return length;
}

static bool Is(const char* mode) {
  char found[32] = {};
  Read("mode", found, sizeof found - 1);
  return strcmp(found, mode) == 0;
}

extern "C" {

int nvmlInit_v2() { return Is("no driver") ? 9 : 0; }

const char* nvmlErrorString(int status) {
  return status == 9 ? "Driver Not Loaded" : status == 3 ? "Not Supported" : "GPU is lost";
}

int nvmlSystemGetConfComputeState(uint32_t* state) {
  state[1] = !Is("off") && !Is("protected PCIe");
  return 0;
}

int nvmlSystemGetConfComputeSettings(uint32_t* settings) {
  settings[4] = Is("protected PCIe");
  return settings[0] == 0x01000014 ? 0 : 25;
}

int nvmlDeviceGetCount_v2(uint32_t* count) {
  *count = Is("no GPU") ? 0 : 2;
  return 0;
}

int nvmlDeviceGetHandleByIndex_v2(uint32_t index, size_t* device) {
  *device = index;
  return Is("lost") && index == 0 ? 15 : 0;
}

int nvmlSystemGetConfComputeGpusReadyState(uint32_t* ready) {
  *ready = 1;
  return Is("off") ? 3 : 0;
}

int nvmlDeviceGetUUID(size_t device, char* uuid, uint32_t length) {
  if (length < 96) return 7;
  snprintf(uuid, length, "GPU-5f9c0000-0000-0000-0000-00000000000%zu", device);
  return 0;
}

int nvmlDeviceGetPciInfo_v3(size_t device, char* answer) {
  memset(answer, 'x', 68);
  snprintf(answer + 36, 32, "00000000:0%d:00.0", static_cast<int>(device % 8) + 1);
  return 0;
}

int nvmlDeviceGetUtilizationRates(size_t device, uint32_t* rates) {
  while (Is("hung")) usleep(10000);
  if (Is("crash")) abort();
  printf("a warning without a line end");
  rates[0] = 37 * device;
  rates[1] = 12;
  return 0;
}

int nvmlDeviceGetMemoryInfo_v2(size_t, uint64_t* memory) {
  if (static_cast<uint32_t>(memory[0]) != 0x02000028) return 25;
  memory[1] = 80ull << 30;
  memory[2] = 1ull << 30;
  memory[3] = 70ull << 30;
  memory[4] = 9ull << 30;
  return 0;
}

int nvmlDeviceGetTemperature(size_t, uint32_t sensor, uint32_t* celsius) {
  *celsius = 41;
  return sensor == 0 ? 0 : 2;
}

int nvmlDeviceGetPowerUsage(size_t device, uint32_t* milliwatts) {
  *milliwatts = 70100;
  return device == 1 ? 3 : 0;
}

int nvmlDeviceGetArchitecture(size_t, uint32_t* architecture) {
  *architecture = 9;
  return 0;
}

int nvmlDeviceGetConfComputeGpuCertificate(size_t device, uint32_t* answer) {
  char name[32];
  snprintf(name, sizeof name, "%zu.pem", device);
  answer[1] = Read(name, reinterpret_cast<uint8_t*>(answer) + 4104, 0x1400);
  return 0;
}

int nvmlDeviceGetConfComputeGpuAttestationReport(size_t device, uint32_t* answer) {
  if (Is("slow")) usleep(100000);
  auto* bytes = reinterpret_cast<uint8_t*>(answer);
  char name[128];
  int at = sprintf(name, "%zu-", device);
  for (int i = 0; i < 32; i++) at += sprintf(name + at, "%02x", bytes[12 + i]);
  strcpy(name + at, ".report");
  answer[1] = Read(name, bytes + 44, 0x2000);
  return answer[1] == 0 ? 15 : 0;
}
}
