import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import type { Attestation } from '../../../src/attestation/evidence/attestation.ts';
import {
  type AttestationVerifier,
  createAttestationVerifier,
} from '../../../src/attestation/evidence/attestation-verifier.ts';
import { bootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import { NO_SNP_ROOTS } from '../../../src/attestation/trust-roots.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { P256Key } from '../../../src/lib/crypto/p256.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import { ReservedNames } from '../../../src/kms/release/certificate-names.ts';
import { VerificationError } from '../../../src/lib/errors/verification-error.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import type { Release } from '../../../src/kms/release/release-log.ts';
import type { RootKeys } from '../../../src/kms/keys/root-keys.ts';
import { NO_SELF_AUTHORIZATION } from '../../../src/kms/self/self-authorization.ts';
import { signCertificate, type SignCertificateRequest } from '../../../src/kms/release/sign-certificate.ts';
import { createDevelopmentNitro, developmentPcrs } from '../../../src/simulator/nitro/nitro-platform.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../../src/simulator/tpm/tpm-pki.ts';
import { loadCertificateAuthority } from '../../../src/lib/x509/certificate-authority.ts';
import { parseCertificate } from '../../../src/lib/x509/certificate.ts';
import { type CsrConfig, signCsr } from '../../../src/lib/x509/csr.ts';
import { readProof } from '../../../src/lib/x509/dstack-extensions.ts';
import { certificatePem, parsePemChain } from '../../../src/lib/x509/pem.ts';
import { issueRootCa, issueTempCa } from '../../../src/lib/x509/profiles.ts';
import { defaultValidity } from '../../../src/lib/x509/validity.ts';
import { IMAGE } from '../../support/development-kms.ts';
import { GCP_CONFIG, machineNamed } from '../../support/any-platform.ts';
import { app, gcp, tdx, verified, verifierOf } from '../../support/kms/callers.ts';
import { DEFAULT_GATES, DEFAULT_PROOF_RULES } from '../../support/kms/gates.ts';
import { readAppInfo } from '../../support/x509/app-extensions.ts';
import { unguarded } from '../../support/kms/unguarded.ts';
import { createDevPolicy } from '../../../src/kms/policy/kms-policy.ts';

const NOW = 1_800_000_000;
const clock = (): number => NOW;
const secret = (name: string): Uint8Array => Uint8Array.from(createHash('sha256').update(name).digest());
const [tmpCaKey, rootCaKey, rpcKey, appKey] = ['tmp', 'root', 'rpc', 'app'].map(
  (name) => new P256Key(secret(name)),
) as [P256Key, P256Key, P256Key, P256Key];
const keys: RootKeys = {
  tmpCaKey,
  rootCaKey,
  rpcKey,
  k256: new K256Key(secret('k256')),
  tmpCa: loadCertificateAuthority(certificatePem(issueTempCa(tmpCaKey, defaultValidity(NOW))), tmpCaKey),
  rootCa: loadCertificateAuthority(certificatePem(issueRootCa(rootCaKey, defaultValidity(NOW))), rootCaKey),
};

const enclave = createDevelopmentNitro({
  seed: secret('seed'),
  clock,
  pcrs: developmentPcrs(secret('image')),
  appId: new Uint8Array(20).fill(7),
});
const neverFetched = { getCollateral: () => Promise.reject(new Error('an enclave needs no collateral')) };
const dependencies: Parameters<typeof signCertificate>[1] = {
  self: NO_SELF_AUTHORIZATION,
  verifier: createAttestationVerifier({
    roots: { tdx: enclave.root, nitroEnclave: enclave.root, gcpTpm: enclave.root, sevSnp: NO_SNP_ROOTS },
    collateral: neverFetched,
    clock,
  }),
  rules: {
    authorizer: unguarded(createDevPolicy('')),
    appraisal: STRICT_POLICY,
    images: null,
    ...DEFAULT_GATES,
    ...DEFAULT_PROOF_RULES,
  },
  keyring: new Keyring([keys], 0),
  clock,
  reserved: new ReservedNames(['kms.example.com', '10.0.0.5', 'xn--kms-qla.example']),
  releases: { append: async () => undefined },
};
const config = {
  organization: null,
  subject: 'app',
  subjectAltNames: [],
  serverAuth: true,
  clientAuth: false,
  withAttestation: false,
  withAppInfo: true,
  notBefore: null,
  notAfter: null,
};

/** The certified identity of the enclave when its otherwise genuine evidence has `embedded` as its configuration. */
async function certified(
  embedded: (imageHash: string) => string,
  vmConfig: (imageHash: string) => string,
): Promise<{ imageHash: string; osImageHash: string; composeHash: string }> {
  const genuine: Attestation = await enclave.attest(certificateReportData(appKey.spki));
  const imageHash = (JSON.parse(genuine.stack.config) as { os_image_hash: string }).os_image_hash;
  const attestation: Attestation = { ...genuine, stack: { ...genuine.stack, config: embedded(imageHash) } };
  const { csr, signature } = signCsr(appKey, config, encodeAttestation(attestation));
  const {
    certificateChain: [leaf = ''],
  } = await signCertificate(
    {
      apiVersion: 2,
      csr,
      signature,
      vmConfig: vmConfig(imageHash),
      launchTicket: '',
      boundMachine: null,
      sender: 'peer',
      peer: 'tcp:192.0.2.1:1',
    },
    dependencies,
  );
  const info = readAppInfo(parseCertificate(parsePemChain(leaf, 1)[0] ?? new Uint8Array()));
  const hex = (bytes: Uint8Array | undefined): string => Buffer.from(bytes ?? []).toString('hex');
  return { imageHash, osImageHash: hex(info?.osImageHash), composeHash: hex(info?.composeHash) };
}

it('evidence in a request is given to the verifier as it came: reading it is not for the thread that answers calls', async () => {
  const given: unknown[] = [];
  const verifier: AttestationVerifier = {
    verify: async (evidence) => {
      given.push(evidence);
      throw new VerificationError('ATTESTATION_MALFORMED', 'read elsewhere');
    },
  };
  const evidence = Uint8Array.from(Buffer.from('no attestation'));
  const { csr, signature } = signCsr(appKey, config, evidence);
  await expect(
    signCertificate(
      {
        apiVersion: 2,
        csr,
        signature,
        vmConfig: '',
        launchTicket: '',
        boundMachine: null,
        sender: 'peer',
        peer: 'tcp:192.0.2.1:1',
      },
      { ...dependencies, verifier },
    ),
  ).rejects.toMatchObject({ code: 'ATTESTATION_MALFORMED' });
  expect(given).toEqual([
    {
      evidence: { kind: 'versioned', attestation: evidence },
      reportData: certificateReportData(appKey.spki),
      sender: 'peer',
    },
  ]);
});

describe('the app info of a signed certificate', () => {
  const naming = (hash: string): string => JSON.stringify({ os_image_hash: hash });
  const OTHER = 'ee'.repeat(32);

  it.each([
    ['its own', naming, () => ''],
    ['none, the request another', () => '', naming],
    // A whole system configuration can be read in two ways, of which only one was judged.
    [
      'its own, and another in a nested configuration',
      (hash: string) => JSON.stringify({ os_image_hash: hash, vm_config: naming(OTHER) }),
      () => '',
    ],
    [
      'another in a nested configuration, the request its own',
      () => JSON.stringify({ vm_config: naming(OTHER) }),
      naming,
    ],
  ])('states the image that was admitted, where the evidence names %s', async (_, embedded, vmConfig) => {
    const { imageHash, osImageHash, composeHash } = await certified(embedded, vmConfig);
    expect(osImageHash).toBe(imageHash);
    expect(composeHash).toBe(imageHash);
  });

  it.each([
    ['in a nested configuration', { ...GCP_CONFIG, vm_config: naming(OTHER) }, ''],
    ['and the request the true one', { os_image_hash: OTHER }, JSON.stringify(GCP_CONFIG)],
  ])(
    'has the mr_system of the admitted image on GCP, where the evidence names another %s',
    async (_, embedded, vmConfig) => {
      const machine = machineNamed('gcp-tdx', app, embedded);
      const rules = { ...dependencies.rules, gcpProjects: [DEVELOPMENT_GCP_PROJECT] };
      const evidence = encodeAttestation(await machine.attest(certificateReportData(appKey.spki)));
      const caller = { launchTicket: '', boundMachine: null, sender: 'peer', peer: 'tcp:192.0.2.1:1' };
      const {
        certificateChain: [leaf = ''],
      } = await signCertificate(
        { apiVersion: 2, ...signCsr(appKey, config, evidence), vmConfig, ...caller },
        { ...dependencies, rules, verifier: verifierOf(machine) },
      );
      const info = readAppInfo(parseCertificate(parsePemChain(leaf, 1)[0] ?? new Uint8Array()));
      const { mrSystem } = bootInfo(await verified(gcp()), { view: 'runtime' });
      expect(Buffer.from(info?.mrSystem ?? []).toString('hex')).toBe(mrSystem);
    },
  );

  it('states the verified device, and the image of the evidence where images are not verified, and the request names none', async () => {
    const machine = tdx();
    const evidence = encodeAttestation(await machine.attest(certificateReportData(appKey.spki)));
    const caller = { apiVersion: 2, vmConfig: '{}', launchTicket: '', boundMachine: null, sender: '', peer: '' };
    const {
      certificateChain: [leaf = ''],
    } = await signCertificate(
      { ...caller, ...signCsr(appKey, config, evidence) },
      { ...dependencies, verifier: verifierOf(machine) },
    );
    const info = readAppInfo(parseCertificate(parsePemChain(leaf, 1)[0] ?? new Uint8Array()));
    expect(Buffer.from(info?.osImageHash ?? [])).toEqual(IMAGE);
    const { deviceId } = bootInfo(await verified(machine), { view: 'runtime' });
    expect(Buffer.from(info?.deviceId ?? []).toString('hex')).toBe(deviceId);
  });

  it('is not signed at all for evidence that names another image, whatever the request names', async () => {
    const refused = expect.objectContaining({ name: 'AppraisalError', code: 'IMAGE_HASH_MISMATCH' });
    await expect(
      certified(
        () => naming(OTHER),
        () => '',
      ),
    ).rejects.toEqual(refused);
    await expect(certified(() => naming(OTHER), naming)).rejects.toEqual(refused);
  });
});

describe('a request', () => {
  async function recordOf(wanted: Partial<CsrConfig>, changes: Partial<SignCertificateRequest> = {}) {
    const evidence = encodeAttestation(await enclave.attest(certificateReportData(appKey.spki)));
    const caller = { apiVersion: 2, vmConfig: '', launchTicket: '', boundMachine: null, sender: '', peer: '' };
    const recorded: Release[] = [];
    await signCertificate(
      { ...caller, ...signCsr(appKey, { ...config, ...wanted }, evidence), ...changes },
      { ...dependencies, releases: { append: async (release) => void recorded.push(release) } },
    );
    return recorded[0]?.certificate;
  }

  it.each<[reason: string, Partial<CsrConfig>, Partial<SignCertificateRequest>]>([
    ['signature', {}, { signature: appKey.sign(Buffer.from('another request')) }],
    ['Unsupported API version: 3', {}, { apiVersion: 3 }],
    ['not_after must be at most', { notAfter: 253_402_300_800n }, {}],
  ])('is refused: %s', async (reason, wanted, changes) => {
    await expect(recordOf(wanted, changes)).rejects.toThrow(reason);
  });

  it.each([
    [true, ['serverAuth']],
    [false, ['clientAuth']],
  ])('for a server (%s) is recorded as %j, with the default validity', async (serverAuth, usages) => {
    const record = await recordOf({ serverAuth, clientAuth: !serverAuth });
    expect(record).toMatchObject({ usages, validity: defaultValidity(NOW) });
  });
});

describe('a machine that has booted', () => {
  async function proofOfCertificate(sent: { proof?: Uint8Array }): Promise<Uint8Array | null> {
    const machine = tdx();
    await machine.emitEvent?.('system-ready', new Uint8Array());
    const evidence = encodeAttestation(await machine.attest(certificateReportData(appKey.spki)));
    const caller = { vmConfig: '', launchTicket: '', boundMachine: null, sender: 'peer', peer: 'tcp:192.0.2.1:1' };
    const {
      certificateChain: [leaf = ''],
    } = await signCertificate(
      { apiVersion: 2, ...signCsr(appKey, config, evidence), ...caller, ...sent },
      { ...dependencies, verifier: verifierOf(machine) },
    );
    return readProof(parseCertificate(parsePemChain(leaf, 1)[0] ?? new Uint8Array()));
  }

  it.each([{}, { proof: new Uint8Array() }])('gets a certificate without a proof for %j', async (sent) => {
    expect(await proofOfCertificate(sent)).toBeNull();
  });

  it('gets its proof copied into the certificate, if that has the length of one', async () => {
    const proof = new Uint8Array(48).fill(9);
    expect([...((await proofOfCertificate({ proof })) ?? [])]).toEqual([...proof]);
    await expect(proofOfCertificate({ proof: proof.subarray(1) })).rejects.toThrow('proof must be 48 bytes, got 47');
  });
});
