// Gives the free pages inside malloc's heap back to the system: malloc_trim(3).
#include "operations.h"

#include <malloc.h>

namespace dstack {

Napi::Value TrimHeap(const Napi::CallbackInfo& info) {
#ifdef __GLIBC__
  malloc_trim(0);
#endif
  return info.Env().Undefined();
}

}  // namespace dstack
