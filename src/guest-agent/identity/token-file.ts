import { basename, dirname } from 'node:path';
import type { Timing } from '../../lib/async/timing.ts';
import { messageChain } from '../../lib/errors/base.ts';
import type { Log } from '../../lib/log/log.ts';
import { IdentityFiles, type Readers } from './identity-files.ts';
import type { GetToken } from './token-cache.ts';

/** Milliseconds between two looks at the token and its file. The machine may have been paused, or the file removed. */
const TICK_MS = 1_000;

export interface TokenFileOptions {
  /** Of a cache, which paces the requests to the KMS and logs their failures. */
  readonly getToken: GetToken;
  readonly timing: Pick<Timing, 'sleep'>;
  readonly log: Log;
  readonly readers: Readers;
}

/** Keeps a valid token in a file, from which the SDKs of clouds read it before each login. */
export class TokenFile {
  readonly #audience: string;
  readonly #file: string;
  readonly #folder: IdentityFiles;
  readonly #options: TokenFileOptions;
  #isFailing = false;

  constructor({ audience, file }: { readonly audience: string; readonly file: string }, options: TokenFileOptions) {
    this.#audience = audience;
    this.#file = file;
    this.#folder = new IdentityFiles(dirname(file), options.readers);
    this.#options = options;
  }

  /** Never rejects. Without a new token the old one stays, so that the relying party says that it has expired. */
  async update(): Promise<void> {
    const { getToken, log } = this.#options;
    const found = await getToken([this.#audience]).catch(() => null);
    if (found === null) return;
    try {
      // Without a newline, which some SDKs would send along.
      await this.#folder.write(basename(this.#file), found.token, 0o600);
      if (this.#isFailing) log.info({ file: this.#file }, 'the token file is written again');
      this.#isFailing = false;
    } catch (error) {
      if (!this.#isFailing)
        log.warn({ file: this.#file, error: messageChain(error) }, 'the token file cannot be written');
      this.#isFailing = true;
    }
  }

  /** Updates the file from now on, until the signal aborts. */
  async keep(signal: AbortSignal): Promise<void> {
    for (;;) {
      await this.#options.timing.sleep(TICK_MS, signal).catch(() => undefined);
      if (signal.aborted) return;
      await this.update();
    }
  }
}
