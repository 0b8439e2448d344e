import { join } from 'node:path';
import {
  CERTIFICATE_SOURCE_KINDS,
  type CertificateSourceKind,
  isOfKeyService,
} from '../../attestation/certificate-fetcher.ts';
import { MAX_RECORDING_LENGTH, parseRecording, recordingJson, targetOf } from '../../attestation/recording.ts';
import { fileVersion, readFileBounded } from '../../lib/files/bounded-file.ts';
import { writeCacheFile } from './cache-files.ts';

export interface StoredResponse {
  readonly url: string;
  readonly kind: CertificateSourceKind;
  readonly body: Uint8Array;
}

/** Stores responses on disk that were verified once. Whoever reads them must verify them again. */
export interface CertificateStore {
  /** Change token of the file; "" if there is none. */
  version(): Promise<string>;
  /** @throws CollateralError COLLATERAL_ANSWER_INVALID for a file that is no recording */
  load(): Promise<readonly StoredResponse[]>;
  /**
   * Saves the responses, the most important first; those that do not fit are left out. Replaces the file atomically.
   */
  save(responses: readonly StoredResponse[]): Promise<void>;
}

/**
 * Files in the directory of `createCollateralDirectory`. Only the service writes the first, only
 * `dstack collateral import` the second.
 */
export const PUBLISHED_FILE = 'published.json';
export const IMPORTED_FILE = 'imported.json';
/** Bytes of all bodies. In base64 they stay well below the largest recording. */
export const MAX_STORED_BYTES = 8 << 20;
const KIND_HEADER = 'Published-Kind';

/**
 * Cache key, equal for responses to the same request. The host does not count for AMD's responses: only the service
 * that the operator configured is asked for them.
 * @throws TypeError for one of AMD's kinds whose `url` is none of AMD's
 */
export function cacheKeyOf({ url, kind }: Omit<StoredResponse, 'body'>): string {
  return `${kind} ${isOfKeyService(kind) ? targetOf(url) : url}`;
}

/** Stores responses in `directory`, in a file of recorded HTTP responses. */
export function createCertificateStore(
  directory: string,
  file: typeof PUBLISHED_FILE | typeof IMPORTED_FILE,
): CertificateStore {
  const path = join(directory, file);
  return {
    version: () => fileVersion(path),
    async load() {
      const text = await readFileBounded(path, MAX_RECORDING_LENGTH);
      return text === null
        ? []
        : parseRecording(text.toString('utf8')).flatMap(({ url, headers, body }) =>
            isKind(headers[KIND_HEADER]) ? [{ url, kind: headers[KIND_HEADER], body }] : [],
          );
    },
    async save(responses) {
      let bytes = 0;
      const fitting = responses.filter(({ body }) => (bytes += body.length) <= MAX_STORED_BYTES);
      const recorded = fitting.map(({ url, kind, body }) => ({
        url,
        status: 200,
        headers: { [KIND_HEADER]: kind },
        body,
      }));
      await writeCacheFile(path, recordingJson(recorded));
    },
  };
}

function isKind(text: string | undefined): text is CertificateSourceKind {
  return CERTIFICATE_SOURCE_KINDS.some((kind) => kind === text);
}
