// One certificate of each kind that KMS and agent issue, made by the functions that the services call.
import { createHash, randomBytes } from 'node:crypto';
import { STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import { createAttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { randomP256Key } from '../../../src/lib/crypto/p256.ts';
import { p256KeyToPem } from '../../../src/lib/crypto/p256-pem.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { createLocalCertSigner } from '../../../src/guest-agent/local-cert-signer.ts';
import { createTlsKeys } from '../../../src/guest-agent/tls-key.ts';
import { ReservedNames } from '../../../src/kms/release/certificate-names.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { generateRootKeys } from '../../../src/kms/roots/generate-keys.ts';
import { makeRpcCertificate } from '../../../src/kms/keys/rpc-certificate.ts';
import { NO_SELF_AUTHORIZATION } from '../../../src/kms/self/self-authorization.ts';
import { signCertificate } from '../../../src/kms/release/sign-certificate.ts';
import { createDevPolicy } from '../../../src/kms/policy/kms-policy.ts';
import { createDevelopmentNitro, developmentPcrs } from '../../../src/simulator/nitro/nitro-platform.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { signCsr } from '../../../src/lib/x509/csr.ts';
import { parsePemChain } from '../../../src/lib/x509/pem.ts';
import { DEFAULT_GATES, DEFAULT_PROOF_RULES } from '../kms/gates.ts';
import { unguarded } from '../kms/unguarded.ts';

/** When the KMS got its keys, Unix seconds. */
export const CREATED = Date.UTC(2026, 0, 1) / 1000;
/** All other certificates are made at this time. They end after 2050, where the type of time is another. */
export const NOW = Date.UTC(2045, 0, 1) / 1000;
const clock = (): number => NOW;

export const seed = createHash('sha256').update('seed').digest();
export const appId = Buffer.alloc(20, 7);
const enclave = createDevelopmentNitro({ seed, clock, pcrs: developmentPcrs(seed), appId });
export const keys = generateRootKeys(randomBytes, CREATED);
const keyring = new Keyring([keys], 0);
export const appCaKey = keyring.current.deriver.appCa(appId, 0);
export const appKey = randomP256Key(randomBytes);

/** SignCert: the chain, leaf first. */
async function signCert(): ReturnType<typeof signCertificate> {
  const wanted = {
    organization: 'Örg',
    subject: 'app',
    subjectAltNames: ['*.app.example', '10.0.0.7', '2001:db8::7'],
    serverAuth: true,
    clientAuth: true,
    withAttestation: true,
    withAppInfo: true,
    notBefore: null,
    notAfter: null,
  };
  const evidence = await enclave.attest(certificateReportData(appKey.spki));
  const verifier = createAttestationVerifier({
    roots: developmentRoots(seed),
    collateral: { getCollateral: () => Promise.reject(new Error('an enclave needs no collateral')) },
    clock,
  });
  return signCertificate(
    {
      ...signCsr(appKey, wanted, encodeAttestation(evidence)),
      apiVersion: 2,
      vmConfig: '',
      launchTicket: '',
      boundMachine: null,
      sender: 'peer',
      peer: 'tcp:192.0.2.1:1',
    },
    {
      self: NO_SELF_AUTHORIZATION,
      verifier,
      rules: {
        authorizer: unguarded(createDevPolicy('')),
        appraisal: STRICT_POLICY,
        images: null,
        ...DEFAULT_GATES,
        ...DEFAULT_PROOF_RULES,
      },
      keyring,
      clock,
      reserved: new ReservedNames(['kms.example', '10.0.0.5']),
      releases: { append: async () => undefined },
    },
  );
}

/** GetTlsKey with the certificate of the application's own CA. */
async function getTlsKey(caPem: string): Promise<readonly string[]> {
  const signer = createLocalCertSigner({
    caKey: p256KeyToPem(appCaKey),
    caCert: caPem,
    appId: async () => null,
    clock,
  });
  const tlsKeys = createTlsKeys({ evidence: enclave, signer, k256Key: seed, random: randomBytes });
  const wanted = {
    subject: 'client',
    altNames: [],
    serverAuth: false,
    clientAuth: true,
    embedQuote: false,
    embedAppInfo: false,
    notBefore: BigInt(CREATED),
    notAfter: 253_402_300_799n,
  };
  return (await tlsKeys.derived('path', wanted)).certificateChain;
}

function der(pem = ''): Uint8Array {
  const [first = new Uint8Array()] = parsePemChain(pem, 1);
  return first;
}

const { rpcKey, rootCa, tmpCa } = keys;
const [appLeaf, appCa = ''] = (await signCert()).certificateChain;
const [tlsLeaf] = await getTlsKey(appCa);

/** DER. */
export const issued = {
  root: der(rootCa.certificatePem),
  tempCa: der(tmpCa.certificatePem),
  rpc: der(await makeRpcCertificate({ domain: 'kms.example', key: rpcKey, rootCa, evidence: enclave, now: NOW })),
  appCa: der(appCa),
  appLeaf: der(appLeaf),
  tlsLeaf: der(tlsLeaf),
};
