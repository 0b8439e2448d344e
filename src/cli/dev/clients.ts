import { createHash, randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { EvidenceSource } from '../../attestation/evidence/evidence-source.ts';
import { osImageHashOf } from '../../attestation/evidence/vm-config.ts';
import { encodeAttestation } from '../../attestation/wire/decode.ts';
import { stripForCertificate } from '../../attestation/wire/strip.ts';
import { makeProof, type ProofKey } from '../../lib/crypto/key-proof.ts';
import { randomP256Key } from '../../lib/crypto/p256.ts';
import { p256KeyFromPem, p256KeyToPem } from '../../lib/crypto/p256-pem.ts';
import { certificateReportData } from '../../lib/crypto/report-data.ts';
import { loadCertificateAuthority } from '../../lib/x509/certificate-authority.ts';
import { certificatePem } from '../../lib/x509/pem.ts';
import { issueRaClient } from '../../lib/x509/profiles.ts';
import { defaultValidity } from '../../lib/x509/validity.ts';
import { createMachine } from '../../simulator/machines.ts';
import { createDevelopmentTdx } from '../../simulator/tdx/tdx-platform.ts';
import type { DevelopmentRoot } from '../shared/development/roots.ts';
import { MACHINE_KINDS } from './platforms.ts';
import { proofKeysUnder } from './proof-keys.ts';
import type { Application, Workspace } from './workspace.ts';

/** PEM files of an RA-TLS client certificate and its key. */
export interface ClientPair {
  readonly cert: string;
  readonly key: string;
}

/** The same pair as PEM texts, with its SubjectPublicKeyInfo, DER. */
export interface ClientPem extends ClientPair {
  readonly spki: Uint8Array;
}

/** Further applications besides the guest agent's own, one for each decision that a KMS can make. */
export const OTHER_APPS: Readonly<Record<'otherApp' | 'unlisted' | 'declared', Application>> = {
  otherApp: clientApp('another listed application'),
  unlisted: clientApp('an application the policy does not know'),
  declared: clientApp('an application with declared key names'),
};

function clientApp(name: string): Application {
  const composeHash = createHash('sha256').update(name).digest('hex');
  return { composeHash, appId: composeHash.slice(0, 40) };
}

/** A new machine of the workspace's platform that runs `app`; each call gives a different one. */
export function machineOf(workspace: Workspace, app: Application): EvidenceSource {
  return createMachine(MACHINE_KINDS[workspace.platform].machine, {
    seed: workspace.seed,
    clock: () => Date.now() / 1000,
    imageHash: osImageHashOf(workspace.vmConfig, { unwrap: false }),
    vmConfig: workspace.vmConfig,
    appId: Buffer.from(app.appId, 'hex'),
    composeHash: Buffer.from(app.composeHash, 'hex'),
    instanceId: randomBytes(20),
    keyProvider: { name: 'kms', id: '' },
    eventVersion: 1,
  }).evidence;
}

/**
 * Makes an RA-TLS client certificate, PEM: a fresh key, evidence of `machine` over it, signed by the temporary CA.
 * @param tempCa PEM texts; the key is public by design (notes/kms.md section 10)
 * @param proofKey of the application; null for a machine that is still booting
 */
export async function attestedPair(
  machine: Pick<EvidenceSource, 'attest'>,
  tempCa: ClientPair,
  proofKey: ProofKey | null = null,
): Promise<ClientPem> {
  const key = randomP256Key(randomBytes);
  const reportData = certificateReportData(key.spki);
  const attestation = encodeAttestation(stripForCertificate(await machine.attest(reportData)));
  const validity = defaultValidity(Date.now() / 1000);
  const proof = proofKey && makeProof(proofKey, reportData, BigInt(validity.notAfter));
  const ca = loadCertificateAuthority(tempCa.cert, p256KeyFromPem(tempCa.key));
  const certificate = issueRaClient({ spki: key.spki, attestation, validity, proof }, ca);
  return { cert: certificatePem(certificate), key: p256KeyToPem(key), spki: key.spki };
}

/** Path of the root CA, under which the KMS and all applications verify. */
export const kmsCaOf = ({ paths }: Workspace): string => join(paths.clients, 'kms-ca.pem');

/** Path of the CA under which only the KMS verifies. */
export const serverCaFile = ({ paths }: Workspace): string => join(paths.clients, 'kms-server-ca.pem');

/** For `curl -K`: the options with which it calls the KMS as that client. */
export const curlOptionsFile = ({ paths }: Workspace, name: string): string => join(paths.clients, `${name}.curl`);

/** Writes a client for each answer of the KMS's GetKey. @param root under which their machines have booted */
export async function writeClients(workspace: Workspace, app: Application, tempCa: ClientPair, root: DevelopmentRoot) {
  const proofKeyOf = proofKeysUnder(root, workspace.directory);
  const write = async (name: string, of: Application, machine = machineOf(workspace, of)): Promise<ClientPair> => {
    // A key in a file is that of a running application, which the KMS shuts out after a leak.
    await machine.emitEvent?.('key-provider', Buffer.from(JSON.stringify({ name: 'kms', id: root.pin })));
    await machine.emitEvent?.('system-ready', new Uint8Array());
    const { cert, key } = await attestedPair(machine, tempCa, proofKeyOf(of.appId));
    const path = join(workspace.paths.clients, name);
    const pair = { cert: `${path}.pem`, key: `${path}.key` };
    writeFileSync(pair.cert, cert);
    writeFileSync(pair.key, key, { mode: 0o600 });
    // In `cert`, curl takes a colon for the start of a password.
    writeCurlOptions(workspace, name, { ...pair, cert: pair.cert.replaceAll(/[\\:]/g, '\\$&') });
    return pair;
  };
  writeCurlOptions(workspace, 'anonymous', {});
  const unknownModel = createDevelopmentTdx({
    seed: workspace.seed,
    clock: () => Date.now() / 1000,
    imageHash: workspace.image,
    vmConfig: null,
    app: { events: [] },
    fmspc: new Uint8Array(6).fill(0xee),
  });
  return {
    app: await write('app', app),
    otherApp: await write('other-app', OTHER_APPS.otherApp),
    unlisted: await write('unlisted', OTHER_APPS.unlisted),
    declared: await write('declared', OTHER_APPS.declared),
    noCollateral: await write('no-collateral', app, unknownModel),
  };
}

function writeCurlOptions(workspace: Workspace, name: string, pair: Partial<ClientPair>): void {
  // Beside `cacert`, curl still trusts the system's folder of public CAs.
  const options = Object.entries({ cacert: serverCaFile(workspace), capath: '/dev/null', ...pair });
  const lines = options.map(([option, path]) => `${option} = ${JSON.stringify(path)}\n`);
  writeFileSync(curlOptionsFile(workspace, name), lines.join(''));
}
