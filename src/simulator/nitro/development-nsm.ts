import type { KeyObject } from 'node:crypto';
import type { EvidenceOptions, NsmRequest } from '../../attestation/evidence/evidence-source.ts';
import { type NitroPlatform, type NsmDocument, PCR_MAP_NAMES } from '../../attestation/nitro/document.ts';
import { checkNsmRequest } from '../../attester/nsm-message.ts';
import {
  cborArray,
  cborBytes,
  cborMap,
  cborNegative,
  cborNull,
  cborText,
  cborUint,
} from '../../lib/encoding/cbor-write.ts';
import { es384 } from '../es384.ts';
import { createDevelopmentNitroPki } from './nitro-pki.ts';

/** Protected header {1: -35}: ES384 (RFC 9053 section 2.1). */
const PROTECTED = cborMap([[cborUint(1), cborNegative(-35)]]);

export interface DevelopmentNsmOptions {
  /** By default an enclave. */
  readonly platform?: NitroPlatform;
  /** 32 bytes. */
  readonly seed: Uint8Array;
  /** Unix seconds, fractions count; stamps the documents. */
  readonly clock: () => number;
  /** By index, 48 bytes each; read for every document. */
  readonly pcrs: ReadonlyMap<number, Uint8Array>;
  readonly moduleId: string;
  /** Gives another enclave under the same root its own certificate. */
  readonly enclave?: string;
  /** Payload map of indefinite length, as AWS writes it (trap T14); definite when false. */
  readonly indefiniteMaps?: boolean;
}

/** A simulated Nitro Security Module; its documents chain to a development root. */
export interface DevelopmentNsm {
  /** DER. */
  readonly root: Uint8Array;
  /** @throws EvidenceSourceError DEVICE_FAILED for an argument longer than the real NSM takes */
  document(request: NsmRequest, options?: EvidenceOptions): Promise<Uint8Array>;
}

/** @throws TypeError unless `seed` is 32 bytes */
export function createDevelopmentNsm(options: DevelopmentNsmOptions): DevelopmentNsm {
  const { platform = 'nitro-enclave', seed, clock, pcrs, moduleId, indefiniteMaps } = options;
  const { root, leaf, leafKey } = createDevelopmentNitroPki(seed, options.enclave);
  const ofModule = { platform, moduleId, pcrs, certificate: leaf, cabundle: [root] };
  return {
    root,
    async document(request, { signal } = {}) {
      const asked = checkNsmRequest(request);
      signal?.throwIfAborted();
      const content = { ...ofModule, ...asked, timestampMs: Math.floor(clock() * 1000) };
      return signNsmDocument(content, leafKey.privateKey, indefiniteMaps);
    },
  };
}

/** Content of one document; the digest of PCRs is always SHA-384. */
type NsmDocumentContent = Omit<NsmDocument, 'digest'>;

/** Signs an untagged COSE_Sign1 (RFC 9052 section 4.2) with the leaf's P-384 key. */
export async function signNsmDocument(
  content: NsmDocumentContent,
  leafKey: KeyObject,
  indefiniteMaps = true,
): Promise<Uint8Array> {
  const payload = encodePayload(content, indefiniteMaps);
  const covered = cborArray([
    cborText('Signature1'),
    cborBytes(PROTECTED),
    cborBytes(new Uint8Array()),
    cborBytes(payload),
  ]);
  const signature = await es384(covered, leafKey);
  return new Uint8Array(cborArray([cborBytes(PROTECTED), cborMap([]), cborBytes(payload), cborBytes(signature)]));
}

/** Writes the fields in the order of real documents. */
function encodePayload(content: NsmDocumentContent, indefiniteMaps: boolean): Uint8Array {
  const optional = (bytes: Uint8Array | null): Uint8Array => (bytes === null ? cborNull() : cborBytes(bytes));
  const pcrs = Array.from(content.pcrs, ([index, value]) => [cborUint(index), cborBytes(value)] as const);
  return cborMap(
    [
      [cborText('module_id'), cborText(content.moduleId)],
      [cborText('digest'), cborText('SHA384')],
      [cborText('timestamp'), cborUint(content.timestampMs)],
      [cborText(PCR_MAP_NAMES[content.platform]), cborMap(pcrs)],
      [cborText('certificate'), cborBytes(content.certificate)],
      [cborText('cabundle'), cborArray(content.cabundle.map(cborBytes))],
      [cborText('public_key'), optional(content.publicKey)],
      [cborText('user_data'), optional(content.userData)],
      [cborText('nonce'), optional(content.nonce)],
    ],
    indefiniteMaps,
  );
}
