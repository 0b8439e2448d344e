// A TLS server with the answers of a KMS, which a test can change. Evidence is written as its report data alone, so a
// call costs no quote.
import { randomBytes } from 'node:crypto';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import type { TLSSocket } from 'node:tls';
import { STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import { createKmsClient, type KmsClientOptions } from '../../../src/client/kms-client.ts';
import { EnvEncryptKeys } from '../../../src/kms/release/env-encrypt-key.ts';
import { NO_SELF_AUTHORIZATION } from '../../../src/kms/self/self-authorization.ts';
import { p256KeyToPem } from '../../../src/lib/crypto/p256-pem.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { SESSION_EXPORTER, sessionReportData } from '../../../src/lib/crypto/session-report-data.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { issueKmsRpc, type KmsRpcCertificate } from '../../../src/lib/x509/profiles.ts';
import { caName, type ListedRoot } from '../../../src/lib/x509/root-list.ts';
import { defaultValidity } from '../../../src/lib/x509/validity.ts';
import { clock, NOW } from '../development-kms.ts';
import { app } from './callers.ts';
import { registryOf, rootOf } from './held-roots.ts';
import { keyring, machine, releasing, trustDomain, verifier } from './in-process-releases.ts';

export type Json = Record<string, unknown>;

/** As prpc writes a message. */
export function jsonOf(message: object): Json {
  const convert = (value: unknown): unknown => {
    if (value instanceof Uint8Array) return hex(value);
    if (Array.isArray(value)) return value.map(convert);
    if (typeof value === 'object' && value !== null) return jsonOf(value);
    return typeof value === 'bigint' ? Number(value) : value;
  };
  const snakeCase = (name: string): string => name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  return Object.fromEntries(Object.entries(message).map(([name, value]) => [snakeCase(name), convert(value)]));
}

/** The KMS has the roots A and B, and B is current. */
export const [EARLIER, CURRENT, FOREIGN] = [rootOf('A'), rootOf('B'), rootOf('X')];
export const LISTED: readonly ListedRoot[] = [EARLIER, CURRENT].map(({ rootCaKey, k256 }) => ({
  ca: caName(rootCaKey.spki),
  signer: k256.publicKey,
  isLeaked: false,
}));

const kms = releasing({ epochs: registryOf('AB') });
const TLS_KEY = rootOf('T').tmpCaKey;

export async function keysAt(rootEpoch: number, appEpoch = 0): Promise<Json> {
  const later = releasing({ epochs: registryOf('AB', appEpoch) });
  const { rootCaCert: caCert, ...keys } = await later.GetAppKey({ epochs: { rootEpoch } });
  return jsonOf({ caCert, ...keys });
}

const environment = new EnvEncryptKeys({
  recordsOf: async () => ({ own: { appEpoch: 0 }, ofPeers: { appEpoch: 0 }, isUncompared: false }),
  self: NO_SELF_AUTHORIZATION,
  authorizer: { appEpoch: async () => 2, appRootEpoch: async () => undefined },
  keyring,
  clock,
});

export const GENUINE = {
  GetTempCaCert: jsonOf({
    tempCaCert: CURRENT.tmpCa.certificatePem,
    tempCaKey: p256KeyToPem(CURRENT.tmpCaKey),
    caCert: CURRENT.rootCa.certificatePem,
  }),
  GetMeta: jsonOf({
    caCert: CURRENT.rootCa.certificatePem,
    k256Pubkey: CURRENT.k256.publicKey,
    earlierK256Pubkeys: [EARLIER.k256.publicKey],
  }),
  GetSealedEnvPubKey: jsonOf(await environment.getSealed(app.appId, '')),
  GetIdentityBundle: jsonOf(trustDomain.bundle(keyring, NOW)),
  GetAppKey: await keysAt(1),
  GetKey: jsonOf(await kms.GetKey()),
  SignCert: jsonOf({ certificateChain: await kms.SignCert() }),
  IssueSvid: jsonOf(await kms.IssueSvid()),
  IssueJwtSvid: { token: 'a token' },
  GetSessionChallenge: { nonce: '00'.repeat(32) },
  BindSession: {},
};

/** DER of a TLS certificate of the KMS. */
export function kmsCertificate(changes: Partial<KmsRpcCertificate> = {}, issuer = CURRENT.rootCa): Uint8Array {
  const { spki } = TLS_KEY;
  const usual = { domain: 'localhost', spki, attestation: certificateReportData(spki), roots: LISTED };
  return issueKmsRpc({ ...usual, validity: defaultValidity(NOW), ...changes }, issuer);
}

export interface Script {
  /** Changes to the genuine answers. One with `error` is a refusal, and null closes the connection. */
  readonly answers?: Partial<Record<string, Json | null>>;
  /** False for a server that has only the TLS key of the KMS. */
  readonly provesSession?: boolean;
  /** Refuses calls other than the public ones until the client has bound the session. */
  readonly demandsBinding?: boolean;
  readonly certificate?: Uint8Array;
}

export async function startScriptedKms() {
  let script: Script = {};
  let calls: { method: string; body: Json; hasCertificate: boolean }[] = [];
  const bound = new WeakSet<TLSSocket>();
  const answerTo = async (method: string, body: Json, socket: TLSSocket): Promise<Json | null> => {
    const changes = script.answers?.[method];
    if (changes === null) return null;
    if (method === 'BindSession') bound.add(socket);
    if (method === 'GetSessionEvidence') {
      const own = socket.exportKeyingMaterial(SESSION_EXPORTER.length, SESSION_EXPORTER.label, Buffer.alloc(0));
      const exporter = script.provesSession ? own : randomBytes(own.length);
      const nonce = Buffer.from(String(body['nonce']), 'hex');
      return { attestation: hex(sessionReportData({ exporter, spki: TLS_KEY.spki, nonce })), ...changes };
    }
    if (script.demandsBinding && /Key$|^Sign|^Issue/.test(method) && !bound.has(socket))
      return { error: 'session is not bound', reason: 'SESSION_NOT_BOUND' };
    return { ...GENUINE[method as keyof typeof GENUINE], ...changes };
  };
  let offered: readonly string[] = [];
  const ALPNCallback = ({ protocols }: { protocols: string[] }) => ((offered = protocols), 'http/1.1');
  const server = createServer(
    { requestCert: true, rejectUnauthorized: false, ALPNCallback },
    async (request, response) => {
      const socket = request.socket as TLSSocket;
      const method = /(\w+)\?json$/.exec(request.url ?? '')?.[1] ?? '';
      const body = (await json(request).catch(() => ({}))) as Json;
      calls.push({ method, body, hasCertificate: socket.getPeerCertificate()?.raw !== undefined });
      // A request that cannot be answered must end the call, and not leave it to its time limit.
      const answer = await answerTo(method, body, socket).catch(() => null);
      if (answer === null) return void response.destroy();
      response.writeHead('error' in answer ? 400 : 200).end(JSON.stringify(answer));
    },
  );
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as AddressInfo;
  const url = `https://localhost:${port}`;
  const [key, usualCertificate] = [p256KeyToPem(TLS_KEY), kmsCertificate()];
  return {
    url,
    port,
    stop: () => void server.close().closeAllConnections(),
    calls: () => calls,
    /** The ALPN names of the last handshake. */
    offered: () => offered,
    /** The methods that were called since the last look. `+` marks a client certificate. */
    asked: () =>
      calls
        .splice(0)
        .map(({ method, hasCertificate }) => method + (hasCertificate ? '+' : ''))
        .join(' '),
    play(next: Script = {}): void {
      [script, calls, offered] = [next, [], []];
      server.setSecureContext({ key, cert: certificatePem(next.certificate ?? usualCertificate) });
    },
    /** By default as an agent has it after its boot, with the root and its pin. */
    client: (more: Partial<KmsClientOptions> = {}) =>
      createKmsClient({
        url,
        evidence: { attest: async () => machine.attestation },
        verifier,
        appraisal: STRICT_POLICY,
        rootPem: CURRENT.rootCa.certificatePem,
        rootSpki: CURRENT.rootCaKey.spki,
        insecureAllowUnattestedKms: false,
        bindSession: false,
        clock,
        random: randomBytes,
        ...more,
      }),
  };
}
