// The arguments of `verifySignatureChain`. A fault in what the application sent is a refusal, and one in what the caller
// expects is a USAGE error, so that a server can tell a bad request from its own mistake.
import { secp256k1 } from '@noble/curves/secp256k1.js';
import { equalBytes, isBytes } from '../../lib/encoding/bytes.ts';
import { readHex } from '../../lib/encoding/hex.ts';
import { readOrThrow } from '../../lib/errors/format-error.ts';
import { type ChainUse, checkChain, malformedChain, SIGN_ALGORITHMS, type SignAlgorithm } from '../signature-chain.ts';
import { assertRecord, kindOf, usage } from './arguments.ts';

/** A public key and its signature chain, as an application sends them. Text is hex, with or without `0x`. */
export interface ChainedKey {
  /** 32 bytes for Ed25519. For secp256k1, 33 bytes, or the uncompressed 65. */
  readonly public_key: string | Uint8Array;
  readonly signature_chain: readonly (string | Uint8Array)[];
  /** Of `sign`, whose chain begins with the same bytes. */
  readonly signature?: string | Uint8Array;
}

/** The application and the root that the chain must name. Take none of these values from its sender. */
export interface ExpectedKeyOwner {
  readonly appId: string | Uint8Array;
  /** 0 until the application's keys are rotated. */
  readonly appEpoch: number;
  /** `k256_pubkey` of the KMS. Each root epoch has its own. */
  readonly rootPublicKey: string | Uint8Array;
}

/** The owner, and the arguments of the call that made the chain. */
export type ExpectedKey = ExpectedKeyOwner &
  (
    | {
        /** For `getKey` of `DstackClient`. It is empty if the application named none. */
        readonly purpose: string;
      }
    | {
        /** For `getKey` of `DstackClientV1`. */
        readonly domain: string;
      }
    | {
        /** For `sign`. Text in `data` is taken as UTF-8. */
        readonly signed: { readonly algorithm: SignAlgorithm; readonly data: string | Uint8Array };
      }
  );

type Fields = Readonly<Record<string, unknown>>;
type Refuse = (reason: string) => Error;

const OWNER_KEYS = ['appId', 'appEpoch', 'rootPublicKey'];
const USE_KEYS = ['purpose', 'domain', 'signed'];
/** Of the longest chain, which is that of `sign`. */
const MAX_SIGNATURES = 3;
/** Hex of 91 bytes, the longest value that gets an explanation of its own, with room to spare. */
const MAX_TEXT = 256;
const CA_KEY_BYTES = 91;

/**
 * Returns only if a KMS with the trusted root gave this key to the expected application. It makes no request.
 * @throws VerificationError SIGNATURE_CHAIN_MISMATCH, SIGNATURE_CHAIN_MALFORMED
 * @throws VerifyInputError USAGE for a missing or unknown value in `expected`
 */
export function verifySignatureChain(key: ChainedKey, expected: ExpectedKey): void {
  assertRecord(expected, 'expected');
  refuseUnknownKeys(expected);
  const use = readUse(expected);
  const owner = {
    appId: readAppId(expected.appId),
    appEpoch: readAppEpoch(expected.appEpoch),
    rootPublicKey: readRoot(expected.rootPublicKey),
  };
  const { public_key, signature_chain, signature } = Object(key) as Fields;
  const chain = readChain(signature_chain);
  checkChain(readPublicKey(public_key), chain, use, owner);
  if (use.call === 'Sign' && signature !== undefined) checkIsFirstOf(chain, signature);
}

/** A result of `sign` has its signature twice, and the caller may go on with either. */
function checkIsFirstOf([first = new Uint8Array()]: readonly Uint8Array[], signature: unknown): void {
  if (!equalBytes(readBytes(signature, 'signature', malformedChain), first))
    throw malformedChain('signature differs from the first signature of signature_chain');
}

function refuseUnknownKeys(expected: Fields): void {
  const known = [...OWNER_KEYS, ...USE_KEYS];
  const unknown = Object.keys(expected).find((name) => !known.includes(name));
  if (unknown === undefined) return;
  if (/^root_?epoch$/i.test(unknown))
    throw usage(`expected.${unknown} would not be checked: pass the rootPublicKey of that epoch, and leave it out`);
  throw usage(`expected.${unknown.slice(0, 64)} would not be checked. The values are ${known.join(', ')}`);
}

function readUse(expected: Fields): ChainUse {
  const [name, ...others] = USE_KEYS.filter((each) => each in expected);
  if (name === undefined || others.length > 0)
    throw usage('expected needs exactly one of purpose (for getKey), domain (for getKey of the v1 API) and signed');
  const value = expected[name];
  if (name === 'signed') return readSigned(value);
  if (typeof value !== 'string') throw usage(`expected.${name} must be text, but is ${kindOf(value)}`);
  return name === 'purpose' ? { call: 'GetKey', purpose: value } : { call: 'v1/GetKey', domain: value };
}

function readSigned(signed: unknown): ChainUse {
  assertRecord(signed, 'expected.signed');
  const algorithm = SIGN_ALGORITHMS.find((each) => each === signed['algorithm']);
  if (algorithm === undefined) throw usage(`expected.signed.algorithm must be one of ${SIGN_ALGORITHMS.join(', ')}`);
  const given = signed['data'];
  if (typeof given !== 'string' && !isBytes(given))
    throw usage(`expected.signed.data must be text or bytes, but is ${kindOf(given)}`);
  const data = new Uint8Array(typeof given === 'string' ? new TextEncoder().encode(given) : given);
  if (algorithm === 'secp256k1_prehashed' && data.length !== 32)
    throw usage(`expected.signed.data must be a digest of 32 bytes for ${algorithm}, but has ${data.length}`);
  return { call: 'Sign', algorithm, data };
}

function readAppId(value: unknown): Uint8Array {
  const appId = readBytes(value, 'expected.appId', usage);
  if (appId.length !== 20) throw usage(`expected.appId must have 20 bytes, but has ${appId.length}`);
  return appId;
}

function readAppEpoch(value: unknown): number {
  if (typeof value === 'number' && value >>> 0 === value) return value;
  throw usage("expected.appEpoch must be a whole number: it is 0 until the application's keys are rotated");
}

function readRoot(value: unknown): Uint8Array {
  const bytes = readBytes(value, 'expected.rootPublicKey', usage);
  if (bytes.length === CA_KEY_BYTES)
    throw usage("expected.rootPublicKey is the key of the KMS's CA, as in kmsRoots: pass the KMS's k256_pubkey");
  const root = compressed(bytes);
  if (root === null) throw usage("expected.rootPublicKey is no public key of secp256k1: pass the KMS's k256_pubkey");
  return root;
}

function readPublicKey(value: unknown): Uint8Array {
  const bytes = readBytes(value, 'public_key', malformedChain);
  const publicKey = bytes.length === 32 ? bytes : compressed(bytes);
  if (publicKey !== null) return publicKey;
  if (bytes.length === 20) throw malformedChain('public_key is an address: recover the key from a signature');
  throw malformedChain('public_key is neither 32 bytes of Ed25519, nor 33 or 65 bytes of secp256k1');
}

function readChain(value: unknown): Uint8Array[] {
  if (!Array.isArray(value) || value.length > MAX_SIGNATURES)
    throw malformedChain('signature_chain must be a list of two or three signatures');
  return Array.from(value, (signature) => readBytes(signature, 'a signature of signature_chain', malformedChain));
}

/** null for bytes that are no point of secp256k1. */
function compressed(publicKey: Uint8Array): Uint8Array | null {
  return secp256k1.utils.isValidPublicKey(publicKey) ? secp256k1.Point.fromBytes(publicKey).toBytes(true) : null;
}

function readBytes(value: unknown, name: string, refuse: Refuse): Uint8Array {
  if (isBytes(value)) return new Uint8Array(value);
  if (typeof value !== 'string') throw refuse(`${name} must be hex or bytes, but is ${kindOf(value)}`);
  if (value.length > MAX_TEXT) throw refuse(`${name} is too long`);
  return readOrThrow(
    () => readHex(value),
    (reason) => refuse(`${name} ${reason}`),
  );
}
