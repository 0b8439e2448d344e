import { isOfKeyService } from '../../attestation/certificate-fetcher.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { orNull } from '../../lib/errors/base.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { isListed } from '../../attestation/host-list.ts';
import { addressOf } from '../../http/client/failures.ts';
import {
  createCertificateStore,
  IMPORTED_FILE,
  MAX_STORED_BYTES,
  PUBLISHED_FILE,
  cacheKeyOf,
  type StoredResponse,
} from '../../verifier/collateral/certificate-store.ts';
import { validityOf } from '../../verifier/collateral/certificate-validity.ts';
import { printable } from '../../lib/encoding/printable.ts';
import type { ExplicitRoot } from '../../attestation/roots/given-roots.ts';
import type { CommandIo } from '../command-io.ts';
import { orNothing } from './command.ts';
import { refuseOlderLists } from './keep-newer.ts';
import { judgePublished, publishedAnchors, type PublishedVerdict } from './published.ts';

/** Most certificates and lists imported into one directory: as many as a service keeps in memory. */
const MAX_ANSWERS = 256;

export interface Destination {
  readonly cacheDir: string;
  /** In the format of `isListed`. */
  readonly certificateHosts: readonly string[];
  readonly explicit: readonly ExplicitRoot[];
}

/**
 * Checks certificates and revocation lists for import into a cache directory. They go into a file of their own, which
 * services read and never write, so that neither overwrites the other's.
 * @returns writes them, together with earlier imports that are still valid
 * @throws CollateralError COLLATERAL_REJECTED for an answer that does not verify, is older than the present one or of
 *   another key, or comes from a host that is not configured, and for too many; COLLATERAL_ANSWER_INVALID
 */
export async function importablePublished(
  answers: readonly StoredResponse[],
  { cacheDir, certificateHosts, explicit }: Destination,
  io: CommandIo,
): Promise<() => Promise<void>> {
  if (answers.length === 0) return async () => undefined;
  const anchors = publishedAnchors(explicit);
  refuseForeign(answers, certificateHosts);
  const verdicts = judgePublished(answers, anchors, io.now());
  for (const { refusal } of verdicts) if (refusal !== null) throw refusal;
  // An unreadable file has nothing worth keeping.
  const presentIn = (file: typeof IMPORTED_FILE | typeof PUBLISHED_FILE): Promise<readonly StoredResponse[]> =>
    orNothing(
      () => createCertificateStore(cacheDir, file).load(),
      (reason) => io.err(`${file}: ${reason}`),
    );
  const imported = await presentIn(IMPORTED_FILE);
  // Present answers count only if they verify, if need be with the help of the new ones.
  const present = [...imported, ...(await presentIn(PUBLISHED_FILE))];
  const known = judgePublished([...answers, ...present], anchors, io.now());
  refuseOtherKeys(verdicts, known, cacheDir);
  refuseOlderLists(verdicts, judgePublished([...answers, ...present], anchors, 'own date'), cacheDir);
  const replaced = new Set(answers.map(cacheKeyOf));
  // Only a signed date shows that an answer has ended: the clock may be ahead.
  const time = Math.max(...verdicts.map(({ validity }) => validity?.issuedAt ?? 0));
  const all = [
    ...answers,
    ...imported.filter((answer) => !replaced.has(cacheKeyOf(answer)) && !hasEnded(answer, time)),
  ];
  refuseTooMuch(all, cacheDir);
  return async () => {
    await createCertificateStore(cacheDir, IMPORTED_FILE).save(all);
    for (const { url } of answers) io.out(`imported ${printable(url)}`);
  };
}

function refuseForeign(answers: readonly StoredResponse[], hosts: readonly string[]): void {
  const foreign = answers.find(({ url, kind }) => !isOfKeyService(kind) && !isListed(url, hosts));
  if (foreign !== undefined)
    throw new CollateralError(
      'COLLATERAL_REJECTED',
      `${addressOf(foreign.url)} is of a host that is not configured; --certificate-host adds it`,
    );
}

/**
 * A URL serves the certificate or the lists of one key. No signature covers the URL, so a genuine answer under the wrong
 * one shows only by comparison. Names would not do: CAs may share theirs.
 */
function refuseOtherKeys(
  arriving: readonly PublishedVerdict[],
  known: readonly PublishedVerdict[],
  cacheDir: string,
): void {
  for (const { answer, key } of arriving) {
    const request = cacheKeyOf(answer);
    const differs = (other: PublishedVerdict): boolean =>
      key !== null && other.key !== null && !equalBytes(key, other.key) && cacheKeyOf(other.answer) === request;
    if (known.some(differs))
      throw new CollateralError(
        'COLLATERAL_REJECTED',
        `${cacheDir} would hold answers of different keys for ${addressOf(answer.url)}. Fetch the file again. ` +
          `If the stored answer is the wrong one, remove ${IMPORTED_FILE} and ${PUBLISHED_FILE} there first`,
      );
  }
}

function refuseTooMuch(answers: readonly StoredResponse[], cacheDir: string): void {
  const bytes = answers.reduce((sum, { body }) => sum + body.length, 0);
  if (answers.length <= MAX_ANSWERS && bytes <= MAX_STORED_BYTES) return;
  throw new CollateralError(
    'COLLATERAL_REJECTED',
    `${cacheDir} would hold ${answers.length} imported certificates and lists, ${bytes} bytes; at most ${MAX_ANSWERS}, ${MAX_STORED_BYTES} bytes`,
  );
}

/** Also true for an unreadable answer. */
function hasEnded({ url, kind, body }: StoredResponse, now: number): boolean {
  return orNull(CollateralError, () => now > validityOf(body, kind, url).endsAt) ?? true;
}
