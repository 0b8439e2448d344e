// The operations that return plain values. Each is defined in the file of its name. An operation that returns an object
// with methods is declared beside its class.
#pragma once

#include <napi.h>

namespace dstack {

// tsmQuote({entryPath, reportData, busyWaitMs, pollIntervalMs, generationWaitMs, deadlineMs}): Promise<Uint8Array>
Napi::Value TsmQuote(const Napi::CallbackInfo& info);

// tdxReport({devicePath, reportData, deadlineMs}): Promise<Uint8Array>
Napi::Value TdxReport(const Napi::CallbackInfo& info);

// tdxExtendRtmr({devicePath, index, digest, deadlineMs}): Promise<null>
Napi::Value TdxExtendRtmr(const Napi::CallbackInfo& info);

// sysfsExtendRtmr({directory, index, digest, deadlineMs}): Promise<null>
Napi::Value SysfsExtendRtmr(const Napi::CallbackInfo& info);

// qgsExchange({cid, port, message, deadlineMs}): Promise<Uint8Array>
Napi::Value QgsExchange(const Napi::CallbackInfo& info);

// snpExtendedReport({devicePath, reportData, deadlineMs}): Promise<{report: Uint8Array, certificates: Uint8Array}>
Napi::Value SnpExtendedReport(const Napi::CallbackInfo& info);

// nsmRequest({devicePath, request, deadlineMs}): Promise<Uint8Array>
Napi::Value NsmRequest(const Napi::CallbackInfo& info);

// nvmlEvidence({libraryPath, nonce, deadlineMs}): Promise<{architecture, report, certificates}[]>
Napi::Value NvmlEvidence(const Napi::CallbackInfo& info);

// nvmlFigures({libraryPath}): Promise<{gpus, ccReady?, ccEnabled?}>
// Only a child process calls it (src/attester/gpu/nvml-figures.ts), so src/native/binding.ts does not list it.
Napi::Value NvmlFigures(const Napi::CallbackInfo& info);

// vsockConnect({cid, port, deadlineMs}): Promise<number>
Napi::Value VsockConnect(const Napi::CallbackInfo& info);

// lookUpName({name}): number
Napi::Value LookUpName(const Napi::CallbackInfo& info);

// relayWrites({fd}): {fd, written(): number}
Napi::Value RelayWrites(const Napi::CallbackInfo& info);

// peerCredentials({fd}): {pid, uid, gid}. Synchronous: the kernel answers from memory.
Napi::Value PeerCredentials(const Napi::CallbackInfo& info);

// inheritedListener({fd}): {path}
Napi::Value InheritedListener(const Napi::CallbackInfo& info);

// sendDatagram({address, message}): undefined
Napi::Value SendDatagram(const Napi::CallbackInfo& info);

// forbidDumps(): undefined
Napi::Value ForbidDumps(const Napi::CallbackInfo& info);

// trimHeap(): undefined
Napi::Value TrimHeap(const Napi::CallbackInfo& info);

// exitAfter({status, delayMs}): undefined
Napi::Value ExitAfter(const Napi::CallbackInfo& info);

// execute({path, argv}): replaces this process by another program; returns only to throw. Unlike Node's own call,
// it keeps the sockets of a service manager.
Napi::Value Execute(const Napi::CallbackInfo& info);

}  // namespace dstack
