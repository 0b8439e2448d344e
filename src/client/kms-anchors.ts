// The trust anchors in a KMS's responses, and what proves them beside its TLS key (docs/guarantees.md).
import { createECDH } from 'node:crypto';
import type { Attestation } from '../attestation/evidence/attestation.ts';
import { unverifiedAppInfo } from '../attestation/evidence/measurements.ts';
import { TOKEN_KEY_PREFIX } from '../lib/crypto/jwt-svid.ts';
import { verifyP256 } from '../lib/crypto/p256.ts';
import { recoverSecp256k1, secp256k1PublicKey } from '../lib/crypto/secp256k1.ts';
import { messageDigest, SIGNED_MESSAGE_PREFIX } from '../lib/crypto/sign-message.ts';
import { equalBytes, uint32, uint64 } from '../lib/encoding/bytes.ts';
import { contextPrimitive } from '../lib/encoding/der-write.ts';
import { hex } from '../lib/encoding/hex.ts';
import { DstackError, orNull } from '../lib/errors/base.ts';
import type { FieldName, Fields, IdentityAuthority, IdentityBundle, ResponseOf, TokenKey } from './messages.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';
import { type Certificate, parseCertificate } from '../lib/x509/certificate.ts';
import { parsePemChain } from '../lib/x509/pem.ts';
import { caName, type ListedRoot } from '../lib/x509/root-list.ts';
import type { AppKeys } from './app-keys.ts';
import { onlyRoot } from './kms-server-trust.ts';
import type { KmsAppKeys } from './provision.ts';

export interface KmsResponse<Read> {
  readonly fields: Read;
  /** As the certificate of the connection lists them; null for upstream's KMS. */
  readonly roots: readonly ListedRoot[] | null;
}

type Meta = ResponseOf<'GetMeta'>;
type SealingKey = ResponseOf<'GetSealedEnvPubKey'>;
type Bundle = Fields<IdentityBundle>;

const MAX_ROOTS = 4096;
const MAX_UINT32 = 0xffff_ffff;
/** Milliseconds for which a proof counts for the same bundle. Each SVID renews it. */
const PROOF_MS = 3_600_000;
/** Seconds by which the time in such a bundle may differ from the one that follows from the proof. */
const DRIFT = 5;

/**
 * Checks the secp256k1 roots in a response to GetMeta, as far as the certificate lists any.
 * @param pin SubjectPublicKeyInfo of the CA that the last of them must belong to; null for any
 * @throws KmsClientError KMS_NOT_TRUSTED
 */
export function checkMeta({ fields, roots }: KmsResponse<Meta>, pin: Uint8Array | null): Meta {
  if (roots === null) return fields;
  const named = [...fields.strings('earlier_k256_pubkeys', MAX_ROOTS, 'optional'), fields.string('k256_pubkey')];
  const areListed = named.every((key, epoch) => roots[epoch] !== undefined && key === hex(roots[epoch].signer));
  const last = roots[named.length - 1];
  if (areListed && last !== undefined && (pin === null || equalBytes(last.ca, caName(pin)))) return fields;
  throw new KmsClientError('KMS_NOT_TRUSTED', 'the KMS names other root keys than its root CA has certified');
}

/**
 * Checks that a listed root has signed a response to GetSealedEnvPubKey, and so its epochs.
 * @param known the secp256k1 roots by epoch, for a certificate that lists none; null to check nothing then
 * @throws KmsClientError KMS_NOT_TRUSTED
 */
export function checkSealingKey(
  { fields, roots }: KmsResponse<SealingKey>,
  appId: Uint8Array,
  known: readonly Uint8Array[] | null = null,
): SealingKey {
  const signers = roots?.map(({ signer }) => signer) ?? known;
  const listed = signers?.[epochIn(fields, 'root_epoch')] ?? new Uint8Array();
  if (signers === null || holds(() => equalBytes(signerOfSealingKey(fields, appId), listed))) return fields;
  throw new KmsClientError('KMS_NOT_TRUSTED', 'the public key is not signed by a root of the KMS for this application');
}

/** The secp256k1 root that a response to GetSealedEnvPubKey claims (spec/key-release.md section 3.2). @throws KeyMaterialError */
export function signerOfSealingKey(response: SealingKey, appId: Uint8Array): Uint8Array {
  const epochs = (['root_epoch', 'app_epoch'] as const).map((name) => uint32(epochIn(response, name)));
  const message = Buffer.concat([...epochs, response.hex('public_key', 32), uint64(timeOf(response))]);
  return recoverSecp256k1(
    response.hex('signature', 65),
    messageDigest(SIGNED_MESSAGE_PREFIX.sealedEnvKey, appId, message),
  );
}

/** The secp256k1 root that has signed an application's key, if `appEpoch` is that of the key (spec/key-release.md section 3.2). */
export function signerOfKeys(
  { k256Key, k256Signature }: Pick<AppKeys, 'k256Key' | 'k256Signature'>,
  appId: Uint8Array,
  appEpoch: number,
  publicKey = secp256k1PublicKey(k256Key),
): Uint8Array {
  const digest =
    appEpoch === 0
      ? messageDigest(SIGNED_MESSAGE_PREFIX.issuedKey, appId, publicKey)
      : messageDigest(SIGNED_MESSAGE_PREFIX.issuedKeyOfEpoch, appId, Buffer.concat([uint32(appEpoch), publicKey]));
  return recoverSecp256k1(k256Signature, digest);
}

/** True when `root` has signed the secp256k1 key for the application in our evidence, and belongs to the CA beside it. */
export function areSignedKeys(
  keys: KmsAppKeys,
  root: { signer: Uint8Array; ca?: Uint8Array },
  own: Attestation,
  config: string,
): boolean {
  try {
    // A program that uses `DstackKms` may lack the native binding, so OpenSSL computes the public key.
    const pair = createECDH('secp256k1');
    pair.setPrivateKey(keys.k256Key);
    const { appId } = unverifiedAppInfo(own, { config, view: 'runtime' });
    const signer = signerOfKeys(keys, appId, keys.appEpoch ?? 0, pair.getPublicKey(null, 'compressed'));
    // The CA is compared with the pin, so another listed root, which may have leaked, cannot sign for the pinned one.
    const isOfCa = root.ca === undefined || equalBytes(root.ca, caName(certificateIn(onlyRoot(keys.caCert)).spki));
    return isOfCa && equalBytes(signer, root.signer);
  } catch {
    return false;
  }
}

/** Decides which responses of one KMS need the proof of the session, which costs that KMS a quote. */
export class KmsAnchors {
  /** Hex of `caName`. */
  readonly #provenCas = new Set<string>();
  #proven: { readonly content: string; readonly timestamp: number; readonly at: number } | null = null;
  #newestEpoch = 0;

  /** Notes a bundle from a bound session. */
  provenBundle(bundle: Bundle): void {
    this.#proven = { content: contentOf(bundle), timestamp: timeOf(bundle), at: performance.now() };
    this.#newestEpoch = bundle.integer('root_epoch', MAX_UINT32);
  }

  /** True for a bundle that changes nothing since the last proof. */
  isProvenBundle(bundle: Bundle): boolean {
    if (this.#proven === null) return false;
    const { content, timestamp, at } = this.#proven;
    const ageMs = performance.now() - at;
    return (
      ageMs < PROOF_MS && Math.abs(timeOf(bundle) - timestamp - ageMs / 1000) <= DRIFT && contentOf(bundle) === content
    );
  }

  /**
   * True when roots have signed every CA and token key (spec/identity.md sections 1 and 4). Their signatures have no date,
   * so a bundle of an earlier epoch than the last one may be a replay. An accepted bundle raises the stored epoch to its own.
   * @param signerOf the secp256k1 root of an epoch, if it is known and has not leaked
   */
  acceptSignedBundle(bundle: Bundle, signerOf: (epoch: number) => Uint8Array | undefined): boolean {
    const isSigned = (
      part: Fields<IdentityAuthority> | Fields<TokenKey>,
      epoch: number,
      prefix: string,
      key: Uint8Array,
      name: string,
    ): boolean => {
      const signer = signerOf(epoch);
      const digest = messageDigest(prefix, key, Buffer.from(name));
      return signer !== undefined && equalBytes(recoverSecp256k1(part.hex('signature', 65), digest), signer);
    };
    return holds(() => {
      const current = bundle.integer('root_epoch', MAX_UINT32);
      const issuer = bundle.optionalObject('token_issuer');
      const areCasSigned = bundle.objects('authorities', MAX_ROOTS).every((authority) => {
        const ca = parseCertificate(authority.hex('certificate', null));
        const [epoch, domain] = [authority.integer('root_epoch', MAX_UINT32), bundle.string('trust_domain')];
        return isIssuedBy(ca, ca) && isSigned(authority, epoch, SIGNED_MESSAGE_PREFIX.identityCa, ca.spki, domain);
      });
      const areKeysSigned = issuer
        ?.objects('keys', MAX_ROOTS)
        .every((key) => isSigned(key, current, TOKEN_KEY_PREFIX, key.hex('public_key', 91), issuer.string('url')));
      if (!areCasSigned || areKeysSigned === false || current < this.#newestEpoch) return false;
      this.#newestEpoch = current;
      return true;
    });
  }

  /** Notes the roots of a chain from a bound session. */
  provenChain(chain: readonly string[]): void {
    for (const pem of chain.slice(2)) this.#provenCas.add(hex(caName(certificateIn(pem).spki)));
  }

  /**
   * True when a known root has signed the chain: the leaf, the application's CA, links to that root, and a root. Applications
   * trust the last certificate.
   * @param key SubjectPublicKeyInfo that the leaf must have; `known` has the `caName` of each root
   */
  isSignedChain(chain: readonly string[], key: Uint8Array, known: readonly Uint8Array[]): boolean {
    const names = new Set([...known.map(hex), ...this.#provenCas]);
    return holds(() => {
      const [leaf, ca, ...roots] = chain.map(certificateIn);
      const [signer, last] = [roots[0], roots.at(-1)];
      if (leaf === undefined || ca === undefined || signer === undefined || last === undefined) return false;
      const areKnown = roots.every(({ spki }) => names.has(hex(caName(spki))));
      return (
        areKnown &&
        equalBytes(leaf.spki, key) &&
        isIssuedBy(leaf, ca) &&
        isIssuedBy(ca, signer) &&
        isIssuedBy(last, last)
      );
    });
  }
}

/** True when a CA of the bundle in a response to IssueSvid has signed the certificate, for that SPIFFE ID. */
export function isSvidOfBundle(response: ResponseOf<'IssueSvid'>): boolean {
  return holds(() => {
    const svid = parseCertificate(response.hex('certificate', null));
    const uri = contextPrimitive(6, Buffer.from(response.string('spiffe_id'), 'latin1'));
    const authorities = response.object('bundle').objects('authorities', MAX_ROOTS);
    const isIssued = authorities.some((ca) => isIssuedBy(svid, parseCertificate(ca.hex('certificate', null))));
    return isIssued && Buffer.from(svid.tbs).includes(Buffer.from(uri));
  });
}

function contentOf(bundle: Bundle): string {
  const lasting = (bundle.keys as FieldName<IdentityBundle>[]).filter(
    (key) => key !== 'timestamp' && key !== 'challenge',
  );
  return JSON.stringify(lasting.map((key) => [key, bundle.value(key)]));
}

const epochIn = (fields: SealingKey, name: 'root_epoch' | 'app_epoch'): number =>
  fields.has(name) ? fields.integer(name, MAX_UINT32) : 0;

const timeOf = (fields: SealingKey | Bundle): number => fields.integer('timestamp', Number.MAX_SAFE_INTEGER);

const isIssuedBy = ({ tbs, signature }: Certificate, { spki }: Certificate): boolean =>
  verifyP256(spki, tbs, signature);

/** Other readers would also take certificates beside it, under labels that ours passes over. */
function certificateIn(pem: string): Certificate {
  if (pem.split('-----BEGIN').length !== 2) throw new KmsClientError('KMS_ANSWER_INVALID', 'not one certificate');
  return parseCertificate(parsePemChain(pem, 1)[0] ?? new Uint8Array());
}

/** A response that cannot be read counts as unsigned. */
function holds(check: () => boolean): boolean {
  return orNull(DstackError, check) ?? false;
}
