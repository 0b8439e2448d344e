// Programs in JavaScript have no compiler to stop these mistakes.
import { ConfigError } from '../lib/errors/config-error.js';
import type { EpochOptions } from './key-epochs.js';
import type { DstackKmsOptions } from './options.js';

const invalid = (message: string): ConfigError => new ConfigError('CONFIG_INVALID', message);

/** The text "false" of an environment variable would count as true. @throws ConfigError */
export function checkFlags(flags: Readonly<Record<string, unknown>>): void {
  for (const [name, value] of Object.entries(flags))
    if (typeof (value ?? false) !== 'boolean') throw invalid(`${name} is neither true nor false`);
}

/** @throws ConfigError */
export function checkOptions(options: DstackKmsOptions): void {
  const { urls, timeoutMs, bindSession, insecureAllowUnpinnedKms, insecureAllowUnattestedKms } = options;
  if (!Array.isArray(urls) || urls.length === 0) throw invalid('urls must name at least one KMS, in an array');
  if (timeoutMs !== undefined && !(timeoutMs >= 0)) throw invalid('timeoutMs is no number of milliseconds');
  checkFlags({ bindSession, insecureAllowUnpinnedKms, insecureAllowUnattestedKms });
}

/** An epoch under another name would be ignored, and the caller get the current key. @throws ConfigError */
export function checkEpochOptions(epochs: EpochOptions): void {
  const isMisnamed = ([name, value]: [string, unknown]): boolean =>
    value !== undefined && value !== null && /^(root_?|app_?)?epoch$/i.test(name);
  if (
    typeof epochs !== 'object' ||
    ((epochs.rootEpoch ?? epochs.appEpoch) === undefined && Object.entries(epochs).some(isMisnamed))
  )
    throw invalid('epochs must be given as { rootEpoch, appEpoch }');
}
