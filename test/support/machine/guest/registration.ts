// How a guest registers with its gateway, at the boot and every few minutes after it.
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import type { EvidenceSource } from '../../../../src/attestation/evidence/evidence-source.ts';
import { encodeAttestation } from '../../../../src/attestation/wire/decode.ts';
import { randomP256Key } from '../../../../src/lib/crypto/p256.ts';
import { p256KeyToPem } from '../../../../src/lib/crypto/p256-pem.ts';
import { certificateReportData } from '../../../../src/lib/crypto/report-data.ts';
import { hex } from '../../../../src/lib/encoding/hex.ts';
import { signCsr } from '../../../../src/lib/x509/csr.ts';
import { type KeysFile, kmsOfBoot } from './kms.ts';
import { GATEWAY_CERTIFICATE, TUNNEL_KEY } from './launch.ts';
import { atFirstOf, call, type Tls } from './prpc.ts';
import { sharedJson, sysConfig } from './shared-files.ts';
import { extensionOf } from './webpki.ts';

const TEN_DAYS = 10 * 86_400;

async function newCertificate(evidence: EvidenceSource): Promise<Tls> {
  const { url, tls } = await kmsOfBoot(evidence);
  const key = randomP256Key(randomBytes);
  const attestation = encodeAttestation(await evidence.attest(certificateReportData(key.spki)));
  const config = {
    organization: null,
    subject: 'dstack-guest-agent',
    subjectAltNames: [],
    serverAuth: false,
    clientAuth: true,
    withAppInfo: true,
    notBefore: null,
    notAfter: BigInt(Math.floor(Date.now() / 1000) + TEN_DAYS),
  };
  const sign = async (withAttestation: boolean): Promise<string> => {
    const { csr, signature } = signCsr(key, { ...config, withAttestation }, attestation);
    const message = { api_version: 2, csr: hex(csr), signature: hex(signature), vm_config: sysConfig().vm_config };
    const { answer } = await call<{ certificate_chain: string[] }>(`${url}/SignCert`, message, tls);
    return answer.certificate_chain.join('\n');
  };
  const cert = await sign(false);
  // Only gateways before 0.5.6 are shown this one, but a guest that is refused it registers with none.
  await sign(true);
  return { key: p256KeyToPem(key), cert };
}

export async function register(evidence: EvidenceSource): Promise<void> {
  const { ca_cert: anchor, gateway_app_id: allowed } = sharedJson<KeysFile>('.appkeys.json');
  if (!allowed) throw new Error('Missing allowed dstack-gateway app id');
  if (!existsSync(GATEWAY_CERTIFICATE))
    writeFileSync(GATEWAY_CERTIFICATE, JSON.stringify(await newCertificate(evidence)));
  const identity = JSON.parse(readFileSync(GATEWAY_CERTIFICATE, 'utf8')) as Tls;
  const tunnelKey = existsSync(TUNNEL_KEY) ? readFileSync(TUNNEL_KEY, 'utf8') : randomBytes(32).toString('base64');
  await atFirstOf(sysConfig().gateway_urls, 'Failed to register CVM', async (url) => {
    const { server } = await call(`${url}/RegisterCvm`, { client_public_key: tunnelKey }, { ...identity, anchor });
    const appId = hex(extensionOf(server, 'appId'));
    if (appId === '' || !allowed.toLowerCase().includes(appId))
      throw new Error(`Invalid dstack-gateway app id: ${appId}`);
  });
  writeFileSync(TUNNEL_KEY, tunnelKey);
}
