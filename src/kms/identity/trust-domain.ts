import { perObject } from '../../lib/async/per-object.ts';
import { hkdfSha256 } from '../../lib/crypto/hkdf.ts';
import { TOKEN_KEY_PREFIX } from '../../lib/crypto/jwt-svid.ts';
import { P256Key } from '../../lib/crypto/p256.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { SIGNED_MESSAGE_PREFIX, signMessage } from '../../lib/crypto/sign-message.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { type IdentityCa, identityCa } from '../../lib/x509/svid.ts';
import type { CurrentRoot } from '../authorization/app-authorizer.ts';
import type { Keyring } from '../keys/keyring.ts';
import type { RootEpoch } from '../keys/root-keys.ts';
import { createChallenge } from './challenge.ts';

/** Not the salt of applications' keys, so no application id can lead to these. */
const SALT = Buffer.from('dstack-identity-v1');

/** One root epoch's part of the trust domain (spec/identity.md section 1). */
interface Authority {
  readonly ca: IdentityCa;
  /** By the secp256k1 root, over the CA's public key and the trust domain. */
  readonly signature: Uint8Array;
  readonly challengeKey: Uint8Array;
  /** Signs JWT-SVIDs. */
  readonly tokenKey: P256Key;
}

export interface TrustDomainSettings {
  /** null to derive it from the first root. */
  readonly trustDomain: string | null;
  /** Seconds. */
  readonly svidLifetime: number;
  /** URL of the issuer of tokens; null to issue none. */
  readonly issuer: string | null;
  /** Seconds. */
  readonly tokenLifetime: number;
}

interface TokenKey {
  readonly rootEpoch: number;
  /** SubjectPublicKeyInfo, DER. */
  readonly publicKey: Uint8Array;
  /** By the current secp256k1 root, so that one pin covers pending and retired keys too. */
  readonly signature: Uint8Array;
}

export interface IdentityBundle {
  readonly trustDomain: string;
  readonly authorities: { rootEpoch: number; certificate: Uint8Array; signature: Uint8Array }[];
  /** Of the authority that signs now. */
  readonly rootEpoch: number;
  readonly svidLifetime: number;
  /** Unix seconds. */
  readonly timestamp: bigint;
  readonly challenge: Uint8Array;
  readonly tokenIssuer?: { url: string; lifetime: number; keys: TokenKey[] };
}

/** The SPIFFE trust domain of a KMS process. It outlives rotations, so each call is given the keyring. */
export class TrustDomain {
  readonly #settings: TrustDomainSettings;
  readonly #authorities = new WeakMap<RootEpoch, Authority>();
  /** For each keyring, by epoch. */
  readonly #tokenKeys = perObject<Keyring, Map<number, TokenKey>>(() => new Map());
  /** When each epoch was last known to be the signing one. In memory only: a restart never revives a retired CA. */
  readonly #lastCurrent = new Map<number, number>();

  constructor(settings: TrustDomainSettings) {
    this.#settings = settings;
  }

  get issuer(): string | null {
    return this.#settings.issuer;
  }

  get tokenLifetime(): number {
    return this.#settings.tokenLifetime;
  }

  /** Notes that the policy names this epoch as current. Other replicas sign under it even while this one is idle. */
  confirm(epoch: number, now: number): void {
    this.#lastCurrent.set(epoch, now);
  }

  authority(keyring: Keyring, epoch = keyring.currentEpoch): Authority {
    const root = keyring.at(epoch);
    const authority = this.#authorities.get(root) ?? deriveAuthority(root, this.#name(keyring));
    this.#authorities.set(root, authority);
    return authority;
  }

  /**
   * The signing CA and token key; pending ones, so that peers know them in time; and retired ones until what they signed
   * expires, unless they have leaked. A pending root counts only while `registry` has it: it may have been withdrawn because it leaked.
   */
  bundle(keyring: Keyring, now: number, registry?: CurrentRoot): IdentityBundle {
    const { svidLifetime, issuer: url, tokenLifetime: lifetime } = this.#settings;
    const { currentEpoch } = keyring;
    this.confirm(currentEpoch, now);
    // A time from a clock that was ahead would keep a retired CA trusted for the length of the step.
    for (const [epoch, seen] of this.#lastCurrent) if (seen > now) this.#lastCurrent.set(epoch, now);
    const newest = Math.max(currentEpoch, keyring.newestRegistered(registry));
    const trusted = (seconds: number): readonly number[] =>
      [...keyring.epochs.keys()]
        .slice(keyring.firstSafeEpoch(currentEpoch), newest + 1)
        .filter((epoch) => epoch >= currentEpoch || now <= (this.#lastCurrent.get(epoch) ?? -Infinity) + seconds);
    const authorities = trusted(svidLifetime).map((rootEpoch) => {
      const { ca, signature } = this.authority(keyring, rootEpoch);
      return { rootEpoch, certificate: ca.certificate, signature };
    });
    const keys = url === null ? [] : trusted(lifetime).map((epoch) => this.#tokenKey(keyring, epoch, url));
    return {
      trustDomain: this.#name(keyring),
      authorities,
      rootEpoch: currentEpoch,
      svidLifetime,
      timestamp: BigInt(Math.floor(now)),
      challenge: createChallenge(this.authority(keyring).challengeKey, now),
      ...(url === null ? {} : { tokenIssuer: { url, lifetime, keys } }),
    };
  }

  #tokenKey(keyring: Keyring, rootEpoch: number, issuer: string): TokenKey {
    const known = this.#tokenKeys(keyring);
    const { spki: publicKey } = this.authority(keyring, rootEpoch).tokenKey;
    const key = known.get(rootEpoch) ?? {
      rootEpoch,
      publicKey,
      signature: signMessage(keyring.current.k256, TOKEN_KEY_PREFIX, publicKey, Buffer.from(issuer)),
    };
    known.set(rootEpoch, key);
    return key;
  }

  #name(keyring: Keyring): string {
    return this.#settings.trustDomain ?? `${hex(sha256(keyring.at(0).rootCaKey.spki).subarray(0, 16))}.dstack.internal`;
  }
}

export function deriveAuthority({ rootCaKey, k256 }: RootEpoch, trustDomain: string): Authority {
  const derive = (label: string): Uint8Array => hkdfSha256(rootCaKey.scalar, [Buffer.from(label)], SALT);
  const ca = identityCa(new P256Key(derive('ca')), trustDomain);
  return {
    ca,
    signature: signMessage(k256, SIGNED_MESSAGE_PREFIX.identityCa, ca.spki, Buffer.from(trustDomain)),
    challengeKey: derive('challenge'),
    tokenKey: new P256Key(derive('jwt')),
  };
}
