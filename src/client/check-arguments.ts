// Programs in JavaScript have no compiler to stop these mistakes.
import { ConfigError } from '../lib/errors/config-error.js';
import type { EpochOptions } from './key-epochs.js';
import type { DstackKmsOptions } from './options.js';

/** Released programs may pass any of these, and each counts as what it says. */
const UNAMBIGUOUS: ReadonlySet<unknown> = new Set([true, 'true', 1, '1', false, 0, '', null, undefined]);

const invalid = (message: string): ConfigError => new ConfigError('CONFIG_INVALID', message);

/** The text "false" of an environment variable would count as true. @throws ConfigError */
export function checkFlags(flags: Readonly<Record<string, unknown>>): void {
  for (const [name, value] of Object.entries(flags))
    if (!UNAMBIGUOUS.has(value)) throw invalid(`${name} is neither true nor false`);
}

/** @throws ConfigError */
export function checkOptions(options: DstackKmsOptions): void {
  const { urls, timeoutMs, bindSession, insecureAllowUnpinnedKms, insecureAllowUnattestedKms } = options;
  if (!Array.isArray(urls) || urls.length === 0) throw invalid('urls must name at least one KMS, in an array');
  if (timeoutMs !== undefined && !(timeoutMs >= 0)) throw invalid('timeoutMs is no number of milliseconds');
  checkFlags({ bindSession, insecureAllowUnpinnedKms, insecureAllowUnattestedKms });
}

/** An epoch under its name on the wire would be ignored, and the caller get the current key. @throws ConfigError */
export function checkEpochOptions(epochs: EpochOptions & { root_epoch?: unknown; app_epoch?: unknown }): void {
  const isIgnored = (misnamed: unknown, named: unknown): boolean => misnamed !== undefined && named === undefined;
  if (isIgnored(epochs.root_epoch, epochs.rootEpoch) || isIgnored(epochs.app_epoch, epochs.appEpoch))
    throw invalid('epochs must be given as { rootEpoch, appEpoch }');
}
