import { uint32 } from '../encoding/bytes.ts';
import { DerError, readDer, TAG } from '../encoding/der.ts';
import { octetString } from '../encoding/der-write.ts';
import { utf8 } from '../encoding/utf8.ts';
import { VerificationError } from '../errors/verification-error.ts';
import { type AppInfo, encodeAppInfo } from './app-info-extension.ts';
import type { Certificate } from './certificate.ts';
import { DSTACK_OID } from './oids.ts';
import { decodeRootList, encodeRootList, type ListedRoot } from './root-list.ts';
import type { ExtensionToWrite } from './standard-extensions.ts';

/** Values of the special usage extension (notes/attestation.md section 9.3). */
export const SPECIAL_USAGE = {
  kmsRpc: 'kms:rpc',
  appCa: 'app:ca',
  appCustom: 'app:custom',
  rootLink: 'kms:root-link',
} as const;

/** dstack's extensions of a certificate, which describe the workload that holds its key. An absent one is null. */
export interface DstackExtensions {
  /** 20 bytes. */
  readonly appId: Uint8Array | null;
  readonly appInfo: AppInfo | null;
  readonly specialUsage: string | null;
  /** Versioned attestation, already stripped. */
  readonly attestation: Uint8Array | null;
  /** The app epoch of the CA that a KMS signed with (notes/epochs.md section 7). */
  readonly appEpoch?: number | undefined;
  /** The roots of a KMS, from epoch 0 on. */
  readonly roots?: readonly ListedRoot[] | undefined;
  /** For the evidence in the same certificate (spec/key-release.md section 5.4). */
  readonly proof?: Uint8Array | null | undefined;
}

export const NO_DSTACK_EXTENSIONS: DstackExtensions = {
  appId: null,
  appInfo: null,
  specialUsage: null,
  attestation: null,
};

/** The extensions in the order of notes/kms.md section 5: app id, app info, usage, attestation, app epoch, roots, proof; none is critical. */
export function dstackExtensions({
  appId,
  appInfo,
  specialUsage,
  attestation,
  appEpoch,
  roots,
  proof = null,
}: DstackExtensions): ExtensionToWrite[] {
  const payloads: readonly (readonly [oid: string, content: Uint8Array | null])[] = [
    [DSTACK_OID.appId, appId],
    [DSTACK_OID.appInfo, appInfo === null ? null : encodeAppInfo(appInfo)],
    [DSTACK_OID.specialUsage, specialUsage === null ? null : Buffer.from(specialUsage, 'utf8')],
    [DSTACK_OID.attestation, attestation],
    [DSTACK_OID.appEpoch, appEpoch === undefined ? null : uint32(appEpoch)],
    [DSTACK_OID.rootList, roots === undefined ? null : encodeRootList(roots)],
    [DSTACK_OID.proof, proof],
  ];
  const extensions: ExtensionToWrite[] = [];
  for (const [oid, content] of payloads)
    if (content !== null) extensions.push({ oid, critical: false, value: octetString(content) });
  return extensions;
}

/** Special usage in `certificate`, or null. @throws VerificationError EXTENSION_MALFORMED */
export function readSpecialUsage(certificate: Certificate): string | null {
  const bytes = payload(certificate, DSTACK_OID.specialUsage);
  return bytes === null ? null : text(bytes, 'the special usage');
}

/** The roots that the certificate of a KMS lists, or null. @throws VerificationError EXTENSION_MALFORMED */
export function readRootList(certificate: Certificate): readonly ListedRoot[] | null {
  const bytes = payload(certificate, DSTACK_OID.rootList);
  return bytes === null ? null : decodeRootList(bytes);
}

/** The proof in a client's certificate, or null. @throws VerificationError EXTENSION_MALFORMED */
export function readProof(certificate: Certificate): Uint8Array | null {
  return payload(certificate, DSTACK_OID.proof);
}

/**
 * Evidence as a certificate carries it: a versioned attestation, or the bare quote and event log JSON of older ones.
 */
export type CertificateEvidence =
  | { readonly kind: 'versioned'; readonly attestation: Uint8Array }
  | { readonly kind: 'legacy-tdx'; readonly quote: Uint8Array; readonly eventLog: string };

/**
 * Evidence in `certificate`, undecoded, or null. The versioned attestation wins over the legacy pair, whose
 * event log must be there when its quote is (notes/attestation.md section 9.2).
 * @throws VerificationError EXTENSION_MALFORMED
 */
export function readEvidence(certificate: Certificate): CertificateEvidence | null {
  const attestation = payload(certificate, DSTACK_OID.attestation);
  if (attestation !== null) return { kind: 'versioned', attestation };
  const quote = payload(certificate, DSTACK_OID.legacyTdxQuote);
  if (quote === null) return null;
  const eventLog = payload(certificate, DSTACK_OID.legacyEventLog);
  if (eventLog === null) throw malformed('a quote without its event log');
  return { kind: 'legacy-tdx', quote, eventLog: text(eventLog, 'the event log') };
}

/** The payload is an OCTET STRING inside the OCTET STRING of extnValue. */
function payload(certificate: Certificate, oid: string): Uint8Array | null {
  const extension = certificate.extensions.get(oid);
  if (extension === undefined) return null;
  try {
    return readDer(extension.value, TAG.octetString).value;
  } catch (cause) {
    if (cause instanceof DerError) throw malformed(`extension ${oid} is not an octet string`, cause);
    throw cause;
  }
}

function text(bytes: Uint8Array, what: string): string {
  try {
    return utf8.decode(bytes);
  } catch (cause) {
    throw malformed(`${what} is not UTF-8`, cause);
  }
}

function malformed(message: string, cause?: unknown): VerificationError {
  return new VerificationError('EXTENSION_MALFORMED', message, { cause });
}
