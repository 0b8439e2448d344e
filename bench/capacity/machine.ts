// Makes an agent's calls on an agent's connections. It verifies nothing of the KMS, with which it shares the cores.
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { text } from 'node:stream/consumers';
import { connect, createSecureContext, type SecureContext, type TLSSocket } from 'node:tls';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import { stripForCertificate } from '../../src/attestation/wire/strip.ts';
import type { Application } from '../../src/cli/dev/workspace.ts';
import { tokenReportData } from '../../src/lib/crypto/jwt-svid.ts';
import { SESSION_EXPORTER, sessionReportData } from '../../src/lib/crypto/session-report-data.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { type Attester, attesterFactory, certifier } from '../fleet.ts';
import type { Site } from './deployment.ts';
import { HOST } from './haproxy.ts';

type Fields = Readonly<Record<string, unknown>>;

const ANONYMOUS = createSecureContext({ ca: [] });
const AUDIENCES = ['https://service.example.com'];
const TIMEOUT_MS = 60_000;

export class Refusal extends Error {
  readonly code: unknown;

  constructor(method: string, fields: Fields) {
    super(`${method}: ${JSON.stringify(fields)}`);
    this.code = fields['code'];
  }
}

/** Each method opens one connection. */
export interface Machine {
  read(port: number, method: 'GetTempCaCert' | 'GetIdentityBundle'): Promise<Fields>;
  /** Binds the session first. */
  getAppKey(port: number): Promise<Fields>;
  issueToken(port: number, bundle: Fields): Promise<Fields>;
}

/** A machine by its number. It is made at its first use, and has a platform and an address of its own. */
export type Machines = (number: number) => Machine;

/** Consecutive machines run consecutive applications. */
export function machinesOf({ workspace, tempCa }: Site, applications: readonly Application[]): Machines {
  const [newAttester, certify] = [attesterFactory(workspace), certifier(tempCa)];
  const made: Machine[] = [];
  return (number) =>
    (made[number] ??= newMachine(
      newAttester(applications[number % applications.length] as Application),
      certify,
      `127.${1 + (number >> 16)}.${(number >> 8) & 255}.${number & 255}`,
      workspace.vmConfig,
    ));
}

function newMachine(
  attest: Attester,
  certify: ReturnType<typeof certifier>,
  localAddress: string,
  vmConfig: string,
): Machine {
  let identity: { readonly spki: Uint8Array; readonly context: SecureContext } | undefined;
  const newIdentity = (): NonNullable<typeof identity> => {
    const { spki, ...pair } = certify(attest);
    return { spki, context: createSecureContext({ ...pair, ca: [] }) };
  };
  async function connected(
    port: number,
    secureContext: SecureContext,
    use: (socket: TLSSocket) => Promise<Fields>,
  ): Promise<Fields> {
    const options = {
      host: HOST,
      port,
      localAddress,
      servername: 'localhost',
      secureContext,
      rejectUnauthorized: false,
    };
    const socket = connect(options).setNoDelay();
    socket.on('error', () => undefined).setTimeout(TIMEOUT_MS, () => socket.destroy(new Error('no response')));
    try {
      await once(socket, 'secureConnect');
      return await use(socket);
    } finally {
      socket.destroy();
    }
  }
  return {
    read: (port, method) => connected(port, ANONYMOUS, (socket) => post(socket, method, {})),
    getAppKey(port) {
      const { spki, context } = (identity ??= newIdentity());
      return connected(port, context, async (socket) => {
        const nonce = Buffer.from(
          String((await post(socket, 'GetSessionChallenge', {}, 'keep-alive'))['nonce']),
          'hex',
        );
        const exporter = socket.exportKeyingMaterial(SESSION_EXPORTER.length, SESSION_EXPORTER.label, Buffer.alloc(0));
        const proof = stripForCertificate(attest(sessionReportData({ exporter, spki, nonce })));
        await post(socket, 'BindSession', { attestation: hex(encodeAttestation(proof)) }, 'keep-alive');
        return post(socket, 'GetAppKey', { api_version: 1, vm_config: vmConfig });
      });
    },
    issueToken(port, { challenge }) {
      const reportData = tokenReportData(Buffer.from(String(challenge), 'hex'), AUDIENCES);
      const body = {
        audiences: AUDIENCES,
        challenge,
        attestation: hex(encodeAttestation(attest(reportData))),
        proof: hex(attest.prove(reportData)),
        vm_config: vmConfig,
      };
      return connected(port, ANONYMOUS, (socket) => post(socket, 'IssueJwtSvid', body));
    },
  };
}

async function post(socket: TLSSocket, method: string, body: object, connection = 'close'): Promise<Fields> {
  const headers = { 'content-type': 'application/json', connection };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request({ createConnection: () => socket, method: 'POST', path: `/prpc/${method}?json`, headers }, resolve)
      .on('error', reject)
      .end(JSON.stringify(body));
  });
  const fields = JSON.parse((await text(response)) || '{}') as Fields;
  if (response.statusCode !== 200) throw new Refusal(method, fields);
  return fields;
}
