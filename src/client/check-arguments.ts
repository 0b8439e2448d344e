// Programs in JavaScript have no compiler to stop these mistakes.
import type { TlsKeyOptions } from '../../sdk/typescript/src/messages.js';
import { type OptionRules, readCertificateOptions, readOptions, warnOnce } from '../../sdk/typescript/src/options.js';
import type { AppraisalPolicy } from '../attestation/appraisal/policy.js';
import type { TrustRoots } from '../attestation/trust-roots.js';
import { ConfigError } from '../lib/errors/config-error.js';
import type { DstackKmsOptions } from './options.js';

/** Released programs may pass any of these, and each counts as what it says. */
const UNAMBIGUOUS: ReadonlySet<unknown> = new Set([true, 'true', 1, '1', false, 0, '', null, undefined]);

export const invalid = (message: string): ConfigError => new ConfigError('CONFIG_INVALID', message);

/** The text "false" of an environment variable would count as true. @throws ConfigError */
export function checkFlags(flags: Readonly<Record<string, unknown>>): void {
  for (const [name, value] of Object.entries(flags))
    if (!UNAMBIGUOUS.has(value)) throw invalid(`${name} is neither true nor false`);
}

/** Whatever relaxes a check is `literal`: no misspelling turns it on. */
const OPTIONS: OptionRules<DstackKmsOptions> = {
  known: {
    urls: 'plain',
    root: 'plain',
    insecureAllowUnpinnedKms: 'literal',
    insecureAllowUnattestedKms: 'literal',
    attest: 'plain',
    proxy: 'plain',
    appId: 'vital',
    sysConfigFile: 'plain',
    vmConfig: 'plain',
    mrConfig: 'plain',
    launchTicket: 'plain',
    bindSession: 'vital',
    timeoutMs: 'plain',
    sources: 'plain',
    tcb: 'literal',
    trustRoots: 'literal',
  },
  refused: /epoch|sessionbind/,
};

const TCB: OptionRules<Partial<AppraisalPolicy>> = {
  known: {
    acceptedTcbStatuses: 'literal',
    acceptedAdvisoryIds: 'literal',
    tcbGraceSeconds: 'literal',
    minimumTcbEvaluationNumber: 'vital',
    measurements: 'vital',
    insecureAllowDebug: 'literal',
  },
};

const ROOTS: OptionRules<Partial<TrustRoots>> = {
  known: { tdx: 'literal', nitroEnclave: 'literal', nitroTpm: 'literal', gcpTpm: 'literal', sevSnp: 'literal' },
};

/** @throws ConfigError */
export function checkOptions(given: DstackKmsOptions): DstackKmsOptions {
  // Only then is a missing root no error.
  const root = given?.insecureAllowUnpinnedKms ? 'vital' : 'plain';
  const options = readOptions('DstackKms', given, { ...OPTIONS, known: { ...OPTIONS.known, root } }, invalid);
  const { urls, timeoutMs, bindSession, insecureAllowUnpinnedKms, insecureAllowUnattestedKms } = options;
  if (!Array.isArray(urls) || urls.length === 0) throw invalid('urls must name at least one KMS, in an array');
  if (timeoutMs !== undefined && !(timeoutMs >= 0)) throw invalid('timeoutMs is no number of milliseconds');
  checkFlags({ bindSession, insecureAllowUnpinnedKms, insecureAllowUnattestedKms });
  for (const name of ['appId', 'sysConfigFile', 'mrConfig'] as const)
    if (options.attest && options[name]) warnOnce(`DstackKms ignores the option "${name}": attest makes the evidence`);
  readOptions('trustRoots of DstackKms', options.trustRoots ?? {}, ROOTS, invalid);
  return {
    ...options,
    tcb: readOptions<Partial<AppraisalPolicy>>('tcb of DstackKms', options.tcb ?? {}, TCB, invalid),
  };
}

/** @throws ConfigError */
export function checkCertificateOptions(given: TlsKeyOptions): TlsKeyOptions {
  const options = readCertificateOptions('getTlsKey', given, invalid);
  const { usageServerAuth, usageClientAuth, usageRaTls, withAppInfo } = options;
  checkFlags({ usageServerAuth, usageClientAuth, usageRaTls, withAppInfo });
  return options;
}
