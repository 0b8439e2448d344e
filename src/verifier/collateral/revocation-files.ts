// The lists of `Revocations` in a cache directory. Each has a file of its own, so that services and commands which share
// the directory never overwrite each other's.
import { createHash } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { hex } from '../../lib/encoding/hex.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { readFileBounded } from '../../lib/files/bounded-file.ts';
import { namesIn, writeCacheFile } from './cache-files.ts';
import type { GenuineList, SignedList } from './revocations.ts';

/** The issuer, the date of issue, and a digest of the list. */
const NAME = /^revoked-[0-9a-f]{16}-\d{12}-[0-9a-f]{16}\.json$/;
const MAX_NAMES = 1024;
const MAX_FILE_BYTES = 9 * 1024 * 1024;
/** For each issuer. With one, a reader could miss both the list that goes and the one that comes. */
const KEPT = 2;

const listFile = z.object({ version: z.literal(1), crl: z.hex(), issuer_chain: z.string() });

const digest = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex').slice(0, 16);

const listNames = async (directory: string): Promise<string[]> =>
  (await namesIn(directory, MAX_NAMES)).filter((name) => NAME.test(name)).toSorted();

/** Unverified, the newest of each issuer first. @param skipped told of each file that cannot be read */
export async function readRevocationFiles(
  directory: string,
  skipped: (name: string, error: unknown) => void,
): Promise<readonly SignedList[]> {
  const lists: SignedList[] = [];
  for (const name of (await listNames(directory)).toReversed()) {
    try {
      const file = await readFileBounded(join(directory, name), MAX_FILE_BYTES);
      if (file !== null) lists.push(parseList(file, name));
    } catch (error) {
      skipped(name, error);
    }
  }
  return lists;
}

function parseList(file: Buffer, name: string): SignedList {
  try {
    const found = listFile.parse(JSON.parse(file.toString('utf8')));
    const crl = Uint8Array.from(Buffer.from(found.crl, 'hex'));
    if (name.endsWith(`${digest(crl)}.json`)) return { crl, issuerChain: found.issuer_chain };
  } catch {
    // The parser's words would not help.
  }
  throw new CollateralError(
    'COLLATERAL_ANSWER_INVALID',
    'these revocations are damaged: fetch or import current collateral, and delete this file if it stays so',
  );
}

export async function writeRevocationFile(
  directory: string,
  { crl, issuerChain, list, issuer }: GenuineList,
): Promise<void> {
  const prefix = `revoked-${digest(issuer.spki)}-`;
  const name = `${prefix}${String(list.thisUpdate).padStart(12, '0')}-${digest(crl)}.json`;
  const content = JSON.stringify({ version: 1, crl: hex(crl), issuer_chain: issuerChain });
  await writeCacheFile(join(directory, name), `${content}\n`);
  const ofIssuer = (await listNames(directory)).filter((other) => other.startsWith(prefix));
  for (const older of ofIssuer.slice(0, -KEPT)) if (older !== name) await rm(join(directory, older), { force: true });
}
