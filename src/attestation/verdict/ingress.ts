// Fetches what upstream's dstack-ingress publishes: docs/design/verification.md, "Sites behind dstack-ingress".
import { paddedReportData } from '../../lib/crypto/report-data.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { DstackError, orNull } from '../../lib/errors/base.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { publicKeysInPem } from '../forms/certificate.ts';
import type { Binding } from '../forms/evidence.ts';
import { certificatesInList, type ListedFile, MAX_LIST_BYTES } from '../forms/ingress-list.ts';
import { MAX_INPUT_BYTES, readEvidence } from '../forms/read-evidence.ts';

/** A stranger has written the list, so it must not decide how many requests are made. */
const MAX_FETCHED_CERTIFICATES = 4;
/** A certificate with its chain has a few kilobytes. */
const MAX_CERTIFICATE_FILE_BYTES = 64 * 1024;

interface Fetched {
  readonly status: number;
  readonly body: Uint8Array;
  /** Of the TLS server, DER. */
  readonly certificate: Uint8Array | null;
}

/** Published evidence. Nothing of it is verified. */
export interface Ingress {
  readonly folder: string;
  /** `attestation.json`, or else `quote.json`. */
  readonly evidenceName: string;
  /** The content of that file, and the certificate of the connection that carried it. */
  readonly evidence: Fetched;
  /** The evidence must have these report data. */
  readonly binding: Binding;
  /** True if the first certificate of a listed file has this key. @throws VerifyInputError UNAVAILABLE */
  hasKey(spki: Uint8Array): Promise<boolean>;
}

/**
 * @param folder ends with a slash
 * @returns null if the server shows no list there
 * @throws VerifyInputError UNAVAILABLE if it has a list, but no evidence; errors of `get`
 */
export async function findIngress(
  folder: URL,
  get: (url: URL, maxBytes: number) => Promise<Fetched>,
): Promise<Ingress | null> {
  const shown = folder.origin + folder.pathname;
  const file = async (name: string, maxBytes: number): Promise<Fetched> => {
    const response = await get(new URL(`./${name}`, folder), maxBytes);
    if (response.status === 200) return response;
    throw new VerifyInputError('UNAVAILABLE', `${shown}${name} cannot be had: status ${response.status}`);
  };
  const list = await file('sha256sum.txt', MAX_LIST_BYTES).catch(absent);
  const files = list && orNull(VerifyInputError, () => certificatesInList(list.body));
  if (list === null || files === null) return null;
  // A quote alone lacks that of the vTPM on GCP, and SEV-SNP has none. Older releases of the ingress publish nothing else.
  const attestation = await file('attestation.json', MAX_INPUT_BYTES).catch(absent);
  const isWhole = attestation !== null && orNull(VerifyInputError, () => readEvidence(attestation.body)) !== null;
  return {
    folder: shown,
    evidenceName: isWhole ? 'attestation.json' : 'quote.json',
    evidence: isWhole ? attestation : await file('quote.json', MAX_INPUT_BYTES),
    binding: { to: 'list of certificates', reportData: paddedReportData(sha256(list.body)) },
    async hasKey(spki) {
      for (const { name, hash } of likeliestFor(folder.hostname, files)) {
        const { body } = await file(name, MAX_CERTIFICATE_FILE_BYTES);
        if (hex(sha256(body)) !== hash) continue;
        // The others are of CAs.
        const [first] = orNull(VerifyInputError, () => publicKeysInPem(new TextDecoder().decode(body))) ?? [];
        if (first !== undefined && equalBytes(first, spki)) return true;
      }
      return false;
    },
  };
}

function absent(error: unknown): null {
  if (error instanceof DstackError) return null;
  throw error;
}

function likeliestFor(host: string, files: readonly ListedFile[]): readonly ListedFile[] {
  const names = [`cert-${host}.pem`, `cert-${host.replace(/^[^.]+/, '*')}.pem`];
  const isForHost = ({ name }: ListedFile): number => Number(names.includes(name.toLowerCase()));
  return files.toSorted((a, b) => isForHost(b) - isForHost(a)).slice(0, MAX_FETCHED_CERTIFICATES);
}
