// Registers the operations; each lives in its own file. Their types are written down in src/native/binding.ts.
#include <napi.h>

#include "addon-data.h"
#include "file-lock.h"
#include "operations.h"
#include "tpm-device.h"
#include "vsock-listener.h"

static Napi::Object Init(Napi::Env env, Napi::Object exports) {
  auto* data = new dstack::AddonData();
  data->file_lock = Napi::Persistent(dstack::FileLock::Define(env));
  data->tpm_device = Napi::Persistent(dstack::TpmDevice::Define(env));
  data->vsock_listener = Napi::Persistent(dstack::VsockListener::Define(env));
  env.SetInstanceData(data);
  exports.Set("tsmQuote", Napi::Function::New(env, dstack::TsmQuote, "tsmQuote"));
  exports.Set("tdxReport", Napi::Function::New(env, dstack::TdxReport, "tdxReport"));
  exports.Set("tdxExtendRtmr", Napi::Function::New(env, dstack::TdxExtendRtmr, "tdxExtendRtmr"));
  exports.Set("sysfsExtendRtmr", Napi::Function::New(env, dstack::SysfsExtendRtmr, "sysfsExtendRtmr"));
  exports.Set("nsmRequest", Napi::Function::New(env, dstack::NsmRequest, "nsmRequest"));
  exports.Set("nvmlEvidence", Napi::Function::New(env, dstack::NvmlEvidence, "nvmlEvidence"));
  exports.Set("nvmlFigures", Napi::Function::New(env, dstack::NvmlFigures, "nvmlFigures"));
  exports.Set("qgsExchange", Napi::Function::New(env, dstack::QgsExchange, "qgsExchange"));
  exports.Set("exitAfter", Napi::Function::New(env, dstack::ExitAfter, "exitAfter"));
  exports.Set("execute", Napi::Function::New(env, dstack::Execute, "execute"));
  exports.Set("peerCredentials", Napi::Function::New(env, dstack::PeerCredentials, "peerCredentials"));
  exports.Set("inheritedListener", Napi::Function::New(env, dstack::InheritedListener, "inheritedListener"));
  exports.Set("sendDatagram", Napi::Function::New(env, dstack::SendDatagram, "sendDatagram"));
  exports.Set("lookUpName", Napi::Function::New(env, dstack::LookUpName, "lookUpName"));
  exports.Set("relayWrites", Napi::Function::New(env, dstack::RelayWrites, "relayWrites"));
  exports.Set("lockFile", Napi::Function::New(env, dstack::LockFile, "lockFile"));
  exports.Set("forbidDumps", Napi::Function::New(env, dstack::ForbidDumps, "forbidDumps"));
  exports.Set("trimHeap", Napi::Function::New(env, dstack::TrimHeap, "trimHeap"));
  exports.Set("openTpm", Napi::Function::New(env, dstack::OpenTpm, "openTpm"));
  exports.Set("snpExtendedReport", Napi::Function::New(env, dstack::SnpExtendedReport, "snpExtendedReport"));
  exports.Set("vsockListen", Napi::Function::New(env, dstack::VsockListen, "vsockListen"));
  exports.Set("vsockConnect", Napi::Function::New(env, dstack::VsockConnect, "vsockConnect"));
  return exports;
}

NODE_API_MODULE(dstack_native, Init)
