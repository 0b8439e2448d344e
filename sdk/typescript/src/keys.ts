import { conceal, concealBytes, digest } from './secret.ts';

/** PKCS#8 begins with 36 bytes that all P-256 keys share. Fewer bytes than this have under 96 bits of the key. */
const SHORTEST_DER = 48;

/**
 * The bytes of a derived key, with the fields of the published dstack SDKs: code written for those finds `key` and
 * `signature_chain`.
 */
export class DerivedKey extends Uint8Array {
  /** `slice`, `map` and the like give bytes without the fields of a key. */
  static get [Symbol.species](): Uint8ArrayConstructor {
    return Uint8Array;
  }

  /**
   * Two signatures of 65 bytes: the application's key over purpose and public key, then the KMS root over the
   * application's key. The second one is empty where no KMS gave the keys.
   */
  readonly signature_chain: readonly Uint8Array<ArrayBuffer>[];
  /** With `app_epoch`, it gives this key again after a rotation. null if the agent did not tell. */
  readonly root_epoch: number | null;
  readonly app_epoch: number | null;

  constructor(
    key: ArrayLike<number>,
    signatureChain: readonly Uint8Array<ArrayBuffer>[],
    epochs?: Pick<DerivedKey, 'root_epoch' | 'app_epoch'>,
  ) {
    super(key);
    this.signature_chain = signatureChain;
    this.root_epoch = epochs?.root_epoch ?? null;
    this.app_epoch = epochs?.app_epoch ?? null;
  }

  /** The same bytes. */
  get key(): Uint8Array<ArrayBuffer> {
    return concealBytes(new Uint8Array(this.buffer, this.byteOffset, this.byteLength));
  }

  /** How the Ethereum and Solana helpers of the published SDK recognise a key. */
  get __name__(): 'GetKeyResponse' {
    return 'GetKeyResponse';
  }
}

/** A key of the v1 API, with its public key and the epochs it comes from. */
export class DerivedKeyV1 extends DerivedKey {
  /** 33 bytes (compressed point) for secp256k1, 32 bytes for Ed25519. */
  readonly public_key: Uint8Array<ArrayBuffer>;
  declare readonly root_epoch: number;
  declare readonly app_epoch: number;

  constructor(
    key: ArrayLike<number>,
    signatureChain: readonly Uint8Array<ArrayBuffer>[],
    details: Pick<DerivedKeyV1, 'public_key' | 'root_epoch' | 'app_epoch'>,
  ) {
    super(key, signatureChain, details);
    this.public_key = details.public_key;
  }
}

/** A private key and its certificates. */
export class TlsKey {
  /** P-256 private key, PKCS#8 PEM. */
  readonly key: string;
  /** Certificates in PEM, leaf first, root last. */
  readonly certificate_chain: readonly string[];
  /** With `usageRaTls` and `usageClientAuth`: the CA in PEM under which only the KMS verifies. */
  declare readonly kms_server_ca?: string;

  constructor(key: string, certificateChain: readonly string[], kmsServerCa = '') {
    this.key = key;
    this.certificate_chain = certificateChain;
    if (kmsServerCa !== '') this.kms_server_ca = kmsServerCa;
  }

  get __name__(): 'GetTlsKeyResponse' {
    return 'GetTlsKeyResponse';
  }

  /**
   * The private key as PKCS#8 DER, or its first `maxLength` bytes. Fewer than 48 bytes would be almost the same for every
   * key, so they come from a digest of the key.
   */
  asUint8Array(maxLength?: number): Uint8Array<ArrayBuffer> {
    const der = Buffer.from(this.key.replace(/-----[A-Z ]+-----|\s/g, ''), 'base64');
    const start = der.subarray(0, maxLength);
    if (start.length >= Math.min(SHORTEST_DER, der.length)) return concealBytes(Uint8Array.from(start));
    return concealBytes(Uint8Array.from(digest('bytes', der).subarray(0, start.length)));
  }
}

/** A short-lived OpenID Connect token (a JWT-SVID). */
export class Token {
  /** The JWT. Whoever has it can act as this application at the audience, so keep it out of logs. */
  readonly token: string;
  /** The claim `sub`: `spiffe://<trust domain>/app/<application id>`. */
  readonly spiffe_id: string;
  /** The claim `exp`, unix seconds. */
  readonly expires_at: number;

  constructor(token: string, spiffeId: string, expiresAt: number) {
    this.token = token;
    this.spiffe_id = spiffeId;
    this.expires_at = expiresAt;
  }
}

const aliasOf = (name: 'root_epoch' | 'app_epoch'): PropertyDescriptor => ({
  get(this: DerivedKey) {
    return this[name];
  },
});

// JavaScript that copies the epochs under the names of the options must not get undefined, which asks for the current key.
Object.defineProperties(DerivedKey.prototype, { rootEpoch: aliasOf('root_epoch'), appEpoch: aliasOf('app_epoch') });
concealBytes(DerivedKey.prototype);
conceal(TlsKey.prototype, ({ key }) => key, 'its field key');
conceal(Token.prototype, ({ token }) => token, 'its field token');
