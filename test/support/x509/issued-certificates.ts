// One certificate of each kind that KMS and agent issue, made by the functions that the services call.
import { createHash, randomBytes } from 'node:crypto';
import { STRICT_POLICY } from '../../../src/attestation/appraisal/policy.js';
import { createAttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.js';
import { encodeAttestation } from '../../../src/attestation/wire/decode.js';
import { randomP256Key } from '../../../src/lib/crypto/p256.js';
import { p256KeyToPem } from '../../../src/lib/crypto/p256-pem.js';
import { certificateReportData } from '../../../src/lib/crypto/report-data.js';
import { createLocalCertSigner } from '../../../src/guest-agent/local-cert-signer.js';
import { createTlsKeys } from '../../../src/guest-agent/tls-key.js';
import { ReservedNames } from '../../../src/kms/release/certificate-names.js';
import { Keyring } from '../../../src/kms/keys/keyring.js';
import { generateRootKeys } from '../../../src/kms/roots/generate-keys.js';
import { makeRpcCertificate } from '../../../src/kms/keys/rpc-certificate.js';
import { NO_SELF_AUTHORIZATION } from '../../../src/kms/self/self-authorization.js';
import { signCertificate } from '../../../src/kms/release/sign-certificate.js';
import { createDevPolicy } from '../../../src/kms/policy/kms-policy.js';
import { createDevelopmentNitro, developmentPcrs } from '../../../src/simulator/nitro/nitro-platform.js';
import { developmentRoots } from '../../../src/simulator/roots.js';
import { signCsr } from '../../../src/lib/x509/csr.js';
import { parsePemChain } from '../../../src/lib/x509/pem.js';
import { DEFAULT_GATES, DEFAULT_PROOF_RULES } from '../kms/gates.js';
import { unguarded } from '../kms/unguarded.js';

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
