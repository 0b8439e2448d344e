#pragma once

#include <pthread.h>

#include <csignal>

namespace dstack {

// Starts a thread that nothing waits for, not even the end of the process. It takes no signals, which are for Node's
// own threads. Returns 0, or the error number of pthread_create(3).
inline int StartDetachedThread(void* (*run)(void*), void* argument) {
  sigset_t all;
  sigset_t before;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &before);
  pthread_t thread;
  const int error_number = pthread_create(&thread, nullptr, run, argument);
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  if (error_number == 0) pthread_detach(thread);
  return error_number;
}

}  // namespace dstack
