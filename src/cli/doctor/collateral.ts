import { messageChain } from '../../lib/errors/base.js';
import { CollateralError } from '../../lib/errors/collateral-error.js';
import { codeOf, failure, type Finding, notChecked } from './finding.js';
import type { Judged, JudgingContext } from './verifier.js';

/** True for a failure that says nothing about the evidence itself. */
export function isOfCollateral(error: unknown): boolean {
  return error instanceof CollateralError || /^(TCB_INFO|QE_IDENTITY|CRL)_/.test(codeOf(error));
}

/** Reports the state of the collateral, as seen while verifying this machine's and the KMS's evidence. */
export function collateralFinding(judged: readonly Judged[], { settings, verifier }: JudgingContext): Finding {
  const place = settings.collateral ?? 'the collateral services';
  const error = judged.find((one) => isOfCollateral(one.error))?.error;
  if (error !== undefined)
    return failure('collateral', error, remedyOf(error, settings), `${place}: ${messageChain(error)}`);
  const claims = judged.flatMap(({ verdict }) => (verdict === null ? [] : [verdict.claims]));
  if (claims.length === 0) return notChecked('collateral', 'no evidence was verified with it');
  if (verifier.answers.size === 0) return notChecked('collateral', 'this evidence needs none');
  const warning = (says: string): Finding => ({ subject: 'collateral', status: 'warning', says, isPublic: true });
  if (verifier.usedCache) return warning("no service delivers it; the agent's cache serves until it expires");
  if (claims.some(({ revocation }) => revocation === 'not checked'))
    return warning("AMD's certificates are valid, but there is no current revocation list");
  return { subject: 'collateral', status: 'ok', says: `valid, from ${place}` };
}

function remedyOf(error: unknown, { collateral, isDevelopment }: JudgingContext['settings']): string {
  if (collateral !== null)
    return isDevelopment
      ? 'Restart `dstack dev`, which renews its collateral, and name no other with --collateral.'
      : 'Renew it with `dstack collateral fetch`, for evidence of this machine and of the KMS.';
  return codeOf(error) === 'COLLATERAL_UNAVAILABLE'
    ? 'Check the network and the proxy, or name another service (pccs_url or amd_kds_url of the agent; here --pccs or --amd-kds).'
    : 'The service delivers old or wrong data. Have its operator refresh it, or name another one.';
}
