// The keys that a site names, from its certificate files (spec/signed-data.md section 6, "Making it").
import { constants } from 'node:fs';
import { open, opendir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { certificateKey } from './certificate-key.ts';

const MAX_KEYS = 32;
const REPLACED_MS = 10 * 60_000;
/** Folders below a named one. Caddy's volume needs four: caddy/certificates/<issuer>/<name>. */
const MAX_DEPTH = 4;
/** Files and folders that are looked at below a named one. */
const MAX_ENTRIES = 1024;
/** Only so much of a file is read. */
const MAX_FILE_BYTES = 256 * 1024;

interface CertificateFile {
  readonly path: string;
  readonly key: string | null;
  /** Milliseconds since the file was changed. */
  readonly age: number;
}

interface KnownKey {
  readonly path: string;
  /** The last time at which the file is known to have had it, on the monotonic clock. */
  readonly heldAt: number;
  readonly isCurrent: boolean;
}

export class SiteKeys {
  readonly #named: readonly string[];
  #known = new Map<string, KnownKey>();
  /** A key that is replaced before the first challenge is known from this. */
  readonly #firstRead: Promise<unknown>;

  /** @param named files and folders */
  constructor(named: readonly string[]) {
    this.#named = named;
    this.#firstRead = this.#read(() => undefined);
  }

  /** Reads the files now. It never fails, and must not run twice at once. */
  async list(warn: (problem: string) => void): Promise<string[]> {
    await this.#firstRead;
    return this.#read(warn);
  }

  async #read(warn: (problem: string) => void): Promise<string[]> {
    const files: CertificateFile[] = [];
    for (const named of this.#named) {
      const found = await search(named, warn);
      if (!found.some(({ key }) => key !== null))
        warn(`${named} has no server's certificate that this process can read, so no key of it is attested yet`);
      files.push(...found);
    }
    const now = performance.now();
    const keys = new Map<string, KnownKey>();
    for (const { key, path } of files.sort((a, b) => a.age - b.age))
      if (key !== null && !keys.has(key)) keys.set(key, { path, heldAt: now, isCurrent: true });
    if (keys.size > MAX_KEYS) warn(`the certificates have more than ${MAX_KEYS} keys, so only the newest are attested`);
    const replaced = [...this.#known].flatMap(([key, { path, heldAt, isCurrent }]): [string, KnownKey][] => {
      // The last challenge may be days ago, so only the file tells when the key was replaced.
      const age = (isCurrent ? files.find((file) => file.path === path)?.age : undefined) ?? Infinity;
      const last = Math.max(heldAt, now - age);
      return keys.has(key) || now - last >= REPLACED_MS ? [] : [[key, { path, heldAt: last, isCurrent: false }]];
    });
    replaced.sort(([, a], [, b]) => b.heldAt - a.heldAt);
    this.#known = new Map([...keys, ...replaced].slice(0, MAX_KEYS));
    return [...this.#known.keys()];
  }
}

/** Follows symbolic links. Whatever is missing or cannot be read is passed over. */
async function search(named: string, warn: (problem: string) => void): Promise<CertificateFile[]> {
  const files: CertificateFile[] = [];
  const entries = [{ path: named, depth: 0 }];
  for (const { path, depth } of entries) {
    try {
      const status = await stat(path);
      if (status.isFile() && (depth === 0 || /\.(?:crt|pem)$/i.test(path)))
        files.push({ path, key: certificateKey(await startOf(path)), age: Math.max(0, Date.now() - status.ctimeMs) });
      if (!status.isDirectory() || depth > MAX_DEPTH) continue;
      for await (const { name } of await opendir(path)) {
        if (entries.length > MAX_ENTRIES) {
          warn(`${named} has more than ${MAX_ENTRIES} files and folders, so not all are searched. Name a smaller one`);
          break;
        }
        entries.push({ path: join(path, name), depth: depth + 1 });
      }
    } catch {
      continue;
    }
  }
  return files;
}

async function startOf(path: string): Promise<Uint8Array> {
  const file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  try {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(Math.min((await file.stat()).size, MAX_FILE_BYTES)));
    return buffer.subarray(0, bytesRead);
  } finally {
    await file.close();
  }
}
