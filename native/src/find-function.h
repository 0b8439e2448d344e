#pragma once

#include <dlfcn.h>

namespace dstack {

// Looks a function up in a handle of dlopen(3). false, and null in `found`, when there is none.
template <typename Function>
bool FindFunction(void* library, const char* name, Function** found) {
  *found = reinterpret_cast<Function*>(dlsym(library, name));
  return *found != nullptr;
}

}  // namespace dstack
