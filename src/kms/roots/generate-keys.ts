import { randomP256Key } from '../../lib/crypto/p256.ts';
import { p256KeyToPem } from '../../lib/crypto/p256-pem.ts';
import { isSecp256k1Scalar } from '../../lib/crypto/secp256k1.ts';
import { K256Key } from '../../lib/crypto/sign-message.ts';
import { issueRootCa, issueTempCa } from '../../lib/x509/profiles.ts';
import { bootstrapInfoJson, type BootstrapInfo } from '../keys/bootstrap-info.ts';
import type { StoredKeySet } from '../keys/key-store.ts';
import type { OwnEvidence } from '../self/own-evidence.ts';
import type { RootEpoch, RootKeys } from '../keys/root-keys.ts';
import { listedRoots, makeRpcCertificate, type RpcCertificateRequest } from '../keys/rpc-certificate.ts';
import { loadCertificateAuthority } from '../../lib/x509/certificate-authority.ts';
import { certificatePem } from '../../lib/x509/pem.ts';
import { defaultValidity } from '../../lib/x509/validity.ts';
import { encodeAttestation } from '../../attestation/wire/decode.ts';
import { bootstrapReportData } from '../../lib/crypto/report-data.ts';
import { asNewest, storedRoot } from '../keys/stored-roots.ts';
import { withLeakMark } from '../keys/leak-mark.ts';

const MAX_DRAWS = 8;

/**
 * New root keys with their certificates (notes/kms.md section 7, step 5).
 * @param random returns the requested number of bytes from the operating system's random source
 * @param now unix seconds
 * @throws KeyMaterialError PRIVATE_KEY_INVALID when `random` is broken
 */
export function generateRootKeys(random: (length: number) => Uint8Array, now: number): RootKeys {
  const keys = {
    tmpCaKey: randomP256Key(random),
    rootCaKey: randomP256Key(random),
    rpcKey: randomP256Key(random),
    k256: randomK256Key(random),
  };
  return certifiedRootKeys(keys, now);
}

/** Adds new certificates of both CAs to the keys of a KMS. @param now unix seconds */
export function certifiedRootKeys(keys: Omit<RootKeys, 'tmpCa' | 'rootCa'>, now: number): RootKeys {
  const tmpCa = certificatePem(issueTempCa(keys.tmpCaKey, defaultValidity(now)));
  return { ...keys, ...certifiedRoot(keys, now), tmpCa: loadCertificateAuthority(tmpCa, keys.tmpCaKey) };
}

export type UncertifiedRoot = Omit<RootEpoch, 'rootCa'>;

/** Adds a new certificate to the root keys of an epoch. @param now unix seconds */
export function certifiedRoot({ rootCaKey, k256, attestation }: UncertifiedRoot, now: number): RootEpoch {
  const rootCa = certificatePem(issueRootCa(rootCaKey, defaultValidity(now)));
  return { rootCaKey, k256, attestation, rootCa: loadCertificateAuthority(rootCa, rootCaKey) };
}

/** The root of a later epoch, with evidence for whoever registers it (notes/epochs.md section 4). @throws EvidenceSourceError */
export async function generateNextRoot(
  evidence: OwnEvidence,
  random: (length: number) => Uint8Array,
  now: number,
  afterLeak = false,
): Promise<RootEpoch & { readonly attestation: Uint8Array }> {
  const draw = afterLeak ? (length: number) => withLeakMark(random(length)) : random;
  const root = certifiedRoot({ rootCaKey: randomP256Key(random), k256: randomK256Key(draw) }, now);
  const reportData = bootstrapReportData(root.rootCaKey.spki, root.k256.publicKey);
  return { ...root, attestation: encodeAttestation(await evidence.attest(reportData)) };
}

/** Draws again when a value is outside the group; eight such values in a row mean a broken source. */
function randomK256Key(random: (length: number) => Uint8Array): K256Key {
  let scalar = random(32);
  for (let draws = 1; draws < MAX_DRAWS && !isSecp256k1Scalar(scalar); draws++) scalar = random(32);
  return new K256Key(scalar);
}

export interface KeySetOptions extends Pick<RpcCertificateRequest, 'domain' | 'evidence' | 'now'> {
  /** null for keys that were not made here, or were made outside a TEE. */
  readonly info: BootstrapInfo | null;
  /** Roots from before rotations, from epoch 0 on; missing for none. */
  readonly earlier?: readonly RootEpoch[];
}

/** The files to store for `keys`. @throws EvidenceSourceError */
export async function storedKeySet(
  keys: RootKeys,
  { domain, evidence, info, earlier = [], now }: KeySetOptions,
): Promise<StoredKeySet> {
  // No later root certifies a stored key: see `serveRoots`.
  const first = earlier[0] ?? keys;
  const certified = { key: keys.rpcKey, rootCa: first.rootCa, roots: listedRoots([first]) };
  return {
    ...asNewest(storedRoot(keys)),
    tmpCaKey: p256KeyToPem(keys.tmpCaKey),
    tmpCaCert: keys.tmpCa.certificatePem,
    rpcKey: p256KeyToPem(keys.rpcKey),
    rpcCert: await makeRpcCertificate({ domain, ...certified, evidence, now }),
    earlierRoots: earlier.map(storedRoot),
    rpcDomain: domain,
    ...(info === null ? {} : { bootstrapInfo: bootstrapInfoJson(info) }),
  };
}
