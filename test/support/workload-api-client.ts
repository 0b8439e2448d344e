import { connect } from 'node:net';
import { createClient } from '@connectrpc/connect';
import { createGrpcTransport, Http2SessionManager } from '@connectrpc/connect-node';
import { onTestFinished } from 'vitest';
import { SpiffeWorkloadAPI } from '../../gen/spiffe/workload/workload_pb.ts';

export const WITH_HEADER = { headers: { 'workload.spiffe.io': 'true' } };

export function workloadApiOn(socket: string) {
  const baseUrl = 'http://localhost';
  const sessionManager = new Http2SessionManager(baseUrl, {}, { createConnection: () => connect(socket) });
  onTestFinished(() => sessionManager.abort());
  return createClient(SpiffeWorkloadAPI, createGrpcTransport({ baseUrl, sessionManager }));
}

export async function first<T>(stream: AsyncIterable<T>): Promise<T> {
  return (await stream[Symbol.asyncIterator]().next()).value as T;
}
