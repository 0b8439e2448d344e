import { mkdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { p256KeyToPem } from '../../lib/crypto/p256-pem.ts';
import type { Svid } from './svid-issuer.ts';
import type { TrustBundle } from './trusted-authorities.ts';
import { certificatePem } from '../../lib/x509/pem.ts';
import { DurableFiles } from '../../lib/files/durable-files.ts';

/**
 * A key or a token is readable by the owner of its directory, or by every user. A volume needs the latter, because each
 * container has users of its own. Its mounts limit the access.
 */
export type Readers = 'owner' | 'everybody';

/** The identity as files in one directory, for programs that do not speak the Workload API. */
export class IdentityFiles {
  readonly #directory: string;
  readonly #isShared: boolean;
  readonly #written = new Map<string, string>();

  constructor(directory: string, readers: Readers) {
    this.#directory = directory;
    this.#isShared = readers === 'everybody';
  }

  /** Replaces the files that are outdated or missing, `svid.pem` last. */
  async update(bundle: TrustBundle, svid: Svid | null): Promise<void> {
    await this.write('bundle.pem', bundle.certificates.map(certificatePem).join(''), 0o644);
    if (svid === null) return;
    const certificate = certificatePem(svid.certificate);
    // Two files cannot be replaced at once, so the one with the key has the matching certificate too.
    await this.write('svid_key.pem', p256KeyToPem(svid.key) + certificate, 0o600);
    await this.write('svid.pem', certificate, 0o644);
  }

  /** Replaces one file, if it is outdated or missing. */
  async write(name: string, content: string, mode: number): Promise<void> {
    const path = join(this.#directory, name);
    await mkdir(this.#directory, { recursive: true, mode: this.#isShared ? 0o755 : 0o700 });
    // The owner of the directory is the user of the program that reads the key.
    const owner = process.geteuid?.() === 0 && !this.#isShared ? await stat(this.#directory) : undefined;
    const found = await stat(path).catch(() => null);
    if (this.#written.get(name) === content && found !== null && found.uid === (owner ?? found).uid) return;
    await new DurableFiles().replace(path, content, this.#isShared ? 0o644 : mode, owner);
    this.#written.set(name, content);
  }
}
