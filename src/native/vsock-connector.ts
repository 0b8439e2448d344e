import type { Socket } from 'node:net';
import type { VsockConnectRequest } from './binding.ts';
import { loadNative } from './loader.ts';
import { connectVsock } from './vsock.ts';

/** Connects to a vsock address, with the addon of this process. @throws as `connectVsock`; NativeModuleError */
export async function vsockConnector(request: VsockConnectRequest): Promise<Socket> {
  return connectVsock(loadNative(), request);
}
