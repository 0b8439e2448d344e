#pragma once

#include <dlfcn.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "failure.h"

namespace dstack {

// The part of NVIDIA's management library that evidence needs (notes/gpu-evidence.md section 1.1). The library comes with
// the driver, so it is looked up at run time. Every function returns 0 for success.
struct Nvml {
  using Device = void*;

  static constexpr uint32_t kMaxGpus = 64;

  struct State {
    uint32_t environment;
    uint32_t confidential;
    uint32_t developer_tools;
  };

  struct Settings {
    // The size of the structure, and its generation in the highest byte.
    uint32_t version;
    State state;
    uint32_t multi_gpu_mode;
  };

  struct Certificates {
    uint32_t other_size;
    uint32_t size;
    uint8_t other[0x1000];
    uint8_t pem[0x1400];
  };

  struct Report {
    uint32_t has_other;
    uint32_t size;
    uint32_t other_size;
    uint8_t nonce[32];
    uint8_t bytes[0x2000];
    uint8_t other[0x1000];
  };

  // Handle of dlopen(3), for further functions.
  void* library;
  const char* (*error_text)(int status);
  int (*state)(State*);
  // null in drivers that have no protected-PCIe mode.
  int (*settings)(Settings*);
  int (*count)(uint32_t*);
  int (*device)(uint32_t index, Device*);
  int (*architecture)(Device, uint32_t*);
  int (*certificates)(Device, Certificates*);
  int (*report)(Device, Report*);

  // The failure that a status stands for, in the library's words.
  std::optional<Failure> Check(const std::string& what, int status) const;
};

static_assert(sizeof(Nvml::Settings) == 20, "nvmlSystemConfComputeSettings_v1_t");
static_assert(sizeof(Nvml::Certificates) == 9224 && offsetof(Nvml::Certificates, pem) == 4104,
              "nvmlConfComputeGpuCertificate_t");
static_assert(sizeof(Nvml::Report) == 12332 && offsetof(Nvml::Report, bytes) == 44,
              "nvmlConfComputeGpuAttestationReport_t");

// Looks a function up in a handle of dlopen(3). false, and null in `found`, when there is none.
template <typename Function>
bool FindFunction(void* library, const char* name, Function** found) {
  *found = reinterpret_cast<Function*>(dlsym(library, name));
  return *found != nullptr;
}

// Loads and initialises the library; a further call only counts a reference. It is never shut down: without a client the
// driver may end its session with a confidential GPU, and a new session needs a reset of the GPU.
std::optional<Failure> OpenNvml(const std::string& path, Nvml* nvml);

}  // namespace dstack
