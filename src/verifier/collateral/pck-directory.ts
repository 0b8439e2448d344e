import { createHash } from 'node:crypto';
import { constants, mkdir, open } from 'node:fs/promises';
import { join } from 'node:path';
import { MAX_CHAIN_LENGTH, MAX_CHAINS_OF_HOST } from '../../attestation/dcap/missing-chain.ts';
import type { HostChain } from '../../attestation/dcap/pck-answers.ts';
import { readFileBounded } from '../../lib/files/bounded-file.ts';
import { dropOldest, namesIn, removeAbandoned, writeCacheFile } from './cache-files.ts';

/** Its name inside the cache directory. */
export const PCK_DIRECTORY = 'pck';
/** Files kept, of 4 KiB each; the oldest are removed first. */
const MAX_FILES = 4096;
/** QE ID and digest of the chain. With the digest in the name, no chain can take the place of another. */
const NAME = /^[0-9A-F]{32}-[0-9a-f]{32}\.pem$/;

/** PCK chains of hosts whose quotes carry none, one file each. Whoever reads them must verify them. */
export class PckDirectory {
  readonly #path: string;

  /** @param cacheDirectory as for `createCollateralDirectory` */
  constructor(cacheDirectory: string) {
    this.#path = join(cacheDirectory, PCK_DIRECTORY);
  }

  /** @param qeId of one host; all chains without it */
  async read(qeId = ''): Promise<readonly HostChain[]> {
    const chains: HostChain[] = [];
    const names = (await this.#names()).filter((name) => NAME.test(name) && name.startsWith(qeId));
    for (const name of names.slice(0, qeId === '' ? MAX_FILES : MAX_CHAINS_OF_HOST)) {
      const file = await readFileBounded(join(this.#path, name), MAX_CHAIN_LENGTH);
      if (file !== null) chains.push({ qeId: name.slice(0, 32), pem: file.toString('latin1') });
    }
    return chains;
  }

  /** The file is on disk when this resolves. */
  async write({ qeId, pem }: HostChain): Promise<void> {
    const digest = createHash('sha256').update(pem).digest('hex').slice(0, 32);
    if ((await mkdir(this.#path, { recursive: true, mode: 0o700 })) !== undefined)
      await this.#openToReaders().catch(() => undefined);
    await writeCacheFile(join(this.#path, `${qeId}-${digest}.pem`), pem);
    const names = await this.#names();
    await removeAbandoned(this.#path, names);
    const chains = names.filter((name) => NAME.test(name));
    const ofHost = chains.filter((name) => name.startsWith(qeId));
    await (ofHost.length > MAX_CHAINS_OF_HOST
      ? dropOldest(this.#path, ofHost, MAX_CHAINS_OF_HOST)
      : dropOldest(this.#path, chains, MAX_FILES));
  }

  /** As `writeCacheFile` does for files. Not by path: the cache's owner could put a link there for root to follow. */
  async #openToReaders(): Promise<void> {
    const folder = await open(this.#path, constants.O_DIRECTORY | constants.O_NOFOLLOW);
    await folder.chmod(0o755).finally(() => folder.close());
  }

  #names(): Promise<readonly string[]> {
    return namesIn(this.#path, 2 * MAX_FILES);
  }
}
