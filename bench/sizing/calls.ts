import { readFileSync } from 'node:fs';
import { Agent, type IncomingMessage, request, type RequestOptions } from 'node:http';
import { Agent as TlsAgent } from 'node:https';
import { buffer } from 'node:stream/consumers';
import { createSecureContext, type SecureContext } from 'node:tls';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import type { System } from '../../src/cli/dev/bring-up.ts';
import type { Workspace } from '../../src/cli/dev/workspace.ts';
import { tokenReportData } from '../../src/lib/crypto/jwt-svid.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { attesters, fleet, type Pair } from '../fleet.ts';
import { appContext, PRPC } from '../rpc/loads.ts';
import type { Machine } from '../users/hardware.ts';
import { freshBodies, UPSTREAM_WAY } from '../verify-requests.ts';

/** Makes one call as one of the concurrent callers, which are numbered from 0. */
export type Call = (caller: number) => Promise<unknown>;

export interface Kind {
  /** The number of calls that takes about a second. */
  readonly perSecond: number;
  /** Does the clients' own work beforehand, such as making evidence. */
  readonly prepare: (count: number) => Promise<readonly Call[]>;
}

export type Calls = Readonly<Record<string, Kind>>;

interface KmsTarget {
  readonly workspace: Workspace;
  readonly system: System;
  readonly tempCa: Pair;
  readonly port: number;
}

/** With a timeout, the client drops an idle connection before the server does. */
export const KEEP_ALIVE = { keepAlive: true, timeout: 4_000, maxFreeSockets: Infinity };

/** Each caller has an address of its own, as real machines have. */
export const from = (caller: number, port: number): RequestOptions => ({
  host: 'localhost',
  port,
  family: 4,
  localAddress: `127.1.${caller >> 8}.${caller & 255}`,
});

/** @param expected a text that the response must have */
export async function post(
  place: RequestOptions,
  path: string,
  body: string | Uint8Array,
  expected: string,
  type = 'application/json',
): Promise<string> {
  const protocol = place.agent instanceof TlsAgent ? 'https:' : 'http:';
  const options = { ...place, protocol, path, method: 'POST', headers: { 'content-type': type } };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request(options, resolve).on('error', reject).end(body);
  });
  const answer = await buffer(response);
  if (response.statusCode !== 200 || !answer.includes(expected))
    throw new Error(`${path}: status ${response.statusCode}: ${answer.subarray(-600)}`);
  return answer.toString('latin1');
}

function repeated(perSecond: number, call: Call): Kind {
  return { perSecond, prepare: async (count) => Array.from({ length: count }, () => call) };
}

export function agentCalls(socketPath: string): Calls {
  const place = { socketPath, agent: new Agent(KEEP_ALIVE) };
  let names = 0;
  return {
    'GetKey, same name': repeated(3_000, () => post(place, '/GetKey', PRPC.GetKey, '"key"')),
    'GetKey, new names': repeated(2_000, () => post(place, '/GetKey', `{"path":"${names++}"}`, '"key"')),
    Sign: repeated(2_000, () => post(place, '/Sign', PRPC.Sign, '"signature"')),
    GetQuote: repeated(1_500, () => post(place, '/GetQuote', PRPC.GetQuote, '"quote"')),
    'GetTlsKey with evidence': repeated(700, () => post(place, '/GetTlsKey', PRPC.GetTlsKey, 'CERTIFICATE')),
  };
}

export function keyCalls({ workspace, system, tempCa, port }: KmsTarget): Calls {
  const body = JSON.stringify({ api_version: 1, vm_config: workspace.vmConfig });
  const getAppKey =
    (agent: TlsAgent): Call =>
    (caller) =>
      post({ ...from(caller, port), agent }, '/prpc/GetAppKey?json', body, '"disk_crypt_key"');
  const ca = readFileSync(system.kmsCa);
  return {
    'GetAppKey, kept alive': repeated(600, getAppKey(connections(appContext(system), true))),
    'boot of a new machine': {
      perSecond: 200,
      prepare: async (count) =>
        fleet(workspace, system, count, tempCa).map((pair) =>
          getAppKey(connections(createSecureContext({ ca, ...pair }), false)),
        ),
    },
  };
}

/** As an agent renews a token: it connects, asks for a challenge, and sends a quote. The KMS does not know the machine. */
export function tokenCalls({ workspace, system, port }: KmsTarget): Calls {
  const anonymous = createSecureContext({ ca: readFileSync(system.kmsCa) });
  // An agent opens a connection for each call.
  const anew = (caller: number): RequestOptions => ({ ...from(caller, port), agent: connections(anonymous, false) });
  const poll = (caller: number): Promise<string> =>
    post(anew(caller), '/prpc/GetIdentityBundle?json', '{}', '"challenge"');
  const prepare = async (count: number): Promise<Call[]> => {
    const { challenge } = JSON.parse(await poll(0)) as { readonly challenge: string };
    const audiences = ['bench'];
    const reportData = tokenReportData(Buffer.from(challenge, 'hex'), audiences);
    return attesters(workspace, system, count).map((attest) => {
      const attestation = hex(encodeAttestation(attest(reportData)));
      const proof = hex(attest.prove(reportData));
      const body = JSON.stringify({ audiences, challenge, attestation, proof, vm_config: workspace.vmConfig });
      return async (caller) => {
        await poll(caller);
        await post(anew(caller), '/prpc/IssueJwtSvid?json', body, '"token"');
      };
    });
  };
  return { 'token for a new machine': { perSecond: 200, prepare }, 'bundle, new connection': repeated(300, poll) };
}

export function connections(secureContext: SecureContext, areKept: boolean): TlsAgent {
  return new TlsAgent({ secureContext, maxCachedSessions: 0, ...(areKept ? KEEP_ALIVE : {}) });
}

export function verifierCalls(port: number, machine: Machine): Calls {
  const agent = new Agent(KEEP_ALIVE);
  const prepare = async (count: number): Promise<Call[]> =>
    (await freshBodies(machine, UPSTREAM_WAY, count)).map(
      (body) => (caller) => post({ ...from(caller, port), agent }, '/verify', body, '"is_valid":true'),
    );
  return { 'POST /verify': { perSecond: 400, prepare } };
}
