// Callers that leave before their answer, and the budgets that the listeners must have got back from them.
import { randomBytes, randomInt, randomUUID } from 'node:crypto';
import { connect } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { GuestAgent } from '../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { Worker } from '../../gen/dstack/guestagent/v1/worker_pb.ts';
import { KMS } from '../../gen/dstack/kms/v1/kms_pb.ts';
import type { ClientPair } from '../../src/cli/dev/clients.ts';
import { tlsClient, unixClient } from '../../src/cli/dev/http.ts';
import { portOf } from '../../src/cli/shared/fleet-file/fleet-schema.ts';
import type { Caller } from './callers.ts';
import { cancelCall, CANCELLATIONS, type CancelledCall } from './cancelled-call.ts';
import type { SoakedServices } from './services.ts';

const LONGEST_WAIT_MS = 10;

export function cancellingCallers({ replicas, agents }: SoakedServices, pair: ClientPair): Caller[] {
  const overTls =
    (port: number, client = {}): CancelledCall['open'] =>
    (alpn) =>
      connectTls({ host: '127.0.0.1', port, ALPNProtocols: [alpn], rejectUnauthorized: false, ...client });
  return [
    ...replicas.map(({ url }) =>
      cancelling(() => ({
        open: overTls(portOf(url), pair),
        method: KMS.method.getKey,
        prpcPath: '/prpc/GetKey',
        message: { name: 'cancelled' },
      })),
    ),
    ...agents.flatMap(({ socket, publicPort }) => [
      cancelling(() => ({
        open: () => connect(socket),
        method: GuestAgent.method.getToken,
        prpcPath: '/GetToken',
        message: { audience: randomUUID() },
      })),
      cancelling(() => ({
        open: overTls(publicPort),
        method: Worker.method.getEvidence,
        prpcPath: '/prpc/GetEvidence',
        message: { challenge: randomBytes(32) },
      })),
    ]),
  ];
}

/** Takes the protocols and the ways to leave in turn. */
function cancelling(next: () => CancelledCall): Caller {
  let count = 0;
  const call: Caller['call'] = async () => {
    const cancellation = CANCELLATIONS[count++ % CANCELLATIONS.length];
    const request = { ...next(), isCutShort: randomInt(8) === 0 };
    if (cancellation !== undefined) await cancelCall(cancellation, request, () => delay(randomInt(LONGEST_WAIT_MS)));
    return {};
  };
  return { name: 'cancelled', perSecond: 1, needsPolicy: false, call };
}

/** Replicas call each other now and then, so a budget counts only if it is in use at every look. */
export async function budgetsInUse({ system, replicas, agents }: SoakedServices): Promise<string[]> {
  const clients = new Map([
    ...replicas.map(({ name, url }) => [name, tlsClient(url, system.kmsCa, null)] as const),
    ...agents.map(({ socket }, at) => [`agent ${at + 1}`, unixClient(socket)] as const),
  ]);
  const lowest = new Map<string, number>();
  for (let look = 0; look < 10; look++, await delay(500))
    for (const [name, client] of clients) {
      const { text } = await client.get('/metrics');
      const gauges = [
        ...text.matchAll(/^dstack_listener_in_use\{resource="(?!connections)(\w+)",caller="(\w+)"\} (\d+)/gm),
      ];
      if (gauges.length === 0) throw new Error(`${name} shows no budgets: ${text.slice(0, 200)}`);
      for (const [, resource, caller, value] of gauges) {
        const isThisCall = !name.startsWith('agent') && resource === 'calls' && caller === 'unattested';
        const key = `${name}, ${resource} of ${caller} callers`;
        lowest.set(key, Math.min(lowest.get(key) ?? Infinity, Number(value) - Number(isThisCall)));
      }
    }
  await Promise.all([...clients.values()].map((client) => client.close()));
  return [...lowest].filter(([, value]) => value !== 0).map(([key, value]) => `${key}: ${value}`);
}
