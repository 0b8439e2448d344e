// The KMS serves machines that it has never seen, each on a new connection.
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createSecureContext } from 'node:tls';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import { stripForCertificate } from '../../src/attestation/wire/strip.ts';
import { systemRoot } from '../../src/cli/dev/bootstrap.ts';
import { attestedPair } from '../../src/cli/dev/clients.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import type { DevelopmentPlatform } from '../../src/cli/dev/platforms.ts';
import { proofKeysUnder } from '../../src/cli/dev/proof-keys.ts';
import { createWorkspace } from '../../src/cli/dev/workspace.ts';
import { randomP256Key } from '../../src/lib/crypto/p256.ts';
import { certificateReportData } from '../../src/lib/crypto/report-data.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { signCsr } from '../../src/lib/x509/csr.ts';
import { print } from '../rpc/comparisons.ts';
import { connections, from, post } from '../sizing/calls.ts';
import { kmsStarter, type Listening } from '../sizing/services.ts';
import type { Bench } from './bench.ts';
import { besidePeer, type Call, type Row, startBoth } from './beside-peer.ts';
import { Hardware, PLATFORMS } from './hardware.ts';
import { signatureChecks } from './signatures.ts';

const CALLS = 96;
/** The client's signature in the handshake, and those of its evidence and its machine's certificates. */
const SIGNATURES = { tdx: { p256: 4 }, 'gcp-tdx': { p256: 6 }, nitro: { p256: 1, p384: 2 } } as const;
const WITH_PROOF = 'KMS: keys with a proof, TDX';

export async function bench(inputs: Bench): Promise<void> {
  const { directory, draws } = inputs;
  const ports = { kms: await sparePort(), agent: await sparePort() };
  const workspace = createWorkspace(join(directory, 'system'), ports, Date.now() / 1000);
  const hardware = await Hardware.start(workspace.seed);
  const { start, system, tempCa } = await kmsStarter(workspace, hardware);
  const services = await startBoth(inputs, start);
  const ca = readFileSync(system.kmsCa);
  const root = systemRoot(workspace);
  const proofKey = proofKeysUnder(root, workspace.directory)(hex(hardware.appId));

  async function getAppKey(platform: DevelopmentPlatform, hasBooted = false): Promise<Call<Listening>> {
    const machine = hardware.machine(platform, 'booting');
    if (hasBooted) {
      await machine.emitEvent?.('key-provider', Buffer.from(JSON.stringify({ name: 'kms', id: root.pin })));
      await machine.emitEvent?.('system-ready', new Uint8Array());
    }
    const { cert, key } = await attestedPair(machine, tempCa, hasBooted ? proofKey : null);
    const agent = connections(createSecureContext({ ca, cert, key }), false);
    const body = JSON.stringify({ api_version: 1, vm_config: machine.vmConfig });
    return ({ port }, caller) => post({ ...from(caller, port), agent }, '/prpc/GetAppKey?json', body, '"k256_key"');
  }

  const anonymous = connections(createSecureContext({ ca }), false);
  async function signCert(): Promise<Call<Listening>> {
    const [machine, key] = [hardware.machine('tdx', 'booting'), randomP256Key(randomBytes)];
    const attestation = encodeAttestation(stripForCertificate(await machine.attest(certificateReportData(key.spki))));
    const subject = `${draws.name()}.example.com`;
    const usage = { serverAuth: true, clientAuth: false, withAttestation: true, withAppInfo: false };
    const config = { organization: null, subject, subjectAltNames: [subject], notBefore: null, notAfter: null };
    const { csr, signature } = signCsr(key, { ...config, ...usage }, attestation);
    const body = JSON.stringify({
      api_version: 2,
      csr: hex(csr),
      signature: hex(signature),
      vm_config: machine.vmConfig,
    });
    return ({ port }, caller) =>
      post({ ...from(caller, port), agent: anonymous }, '/prpc/SignCert?json', body, 'CERTIFICATE');
  }

  const keys = (Object.keys(SIGNATURES) as (keyof typeof SIGNATURES)[]).map((platform): Row<Listening> => ({
    name: `KMS: keys, ${PLATFORMS[platform]}`,
    services,
    atMost: 0.7,
    calls: CALLS,
    prepare: () => getAppKey(platform),
    signatures: signatureChecks(SIGNATURES[platform]),
  }));
  const alone = { services: { ...services, theirs: null }, atMost: null, calls: CALLS };
  const { ratio } = await besidePeer(inputs, [
    { name: WITH_PROOF, ...alone, prepare: () => getAppKey('tdx', true) },
    ...keys,
    { name: 'KMS: SignCert', services, atMost: 1, calls: CALLS, prepare: signCert },
  ]);
  print({ name: `${WITH_PROOF} : without`, value: ratio(WITH_PROOF, 'KMS: keys, TDX'), atMost: null, detail: '' });
}
