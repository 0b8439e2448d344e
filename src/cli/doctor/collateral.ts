import { existsSync, statSync } from 'node:fs';
import { INSTALL_PROVIDER } from '../../attestation/dcap/missing-chain.ts';
import { isCertificateRefused, UnwantedStatus } from '../../http/client/failures.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { stateOf } from '../../lib/x509/ending.ts';
import { dateText } from '../collateral/describe.ts';
import { shellWord } from '../shell-word.ts';
import { isNotYetValid } from './clock.ts';
import { codeOf, failure, type Finding, notChecked } from './finding.ts';
import type { Judged, JudgingContext } from './verifier.ts';

/** True for a failure that says nothing about the evidence itself. */
export function isOfCollateral(error: unknown): boolean {
  return error instanceof CollateralError || /^(TCB_INFO|QE_IDENTITY|CRL)_/.test(codeOf(error));
}

/** Reports the state of the collateral, as seen while verifying this machine's and the KMS's evidence. @param now unix seconds */
export async function collateralFinding(
  judged: readonly Judged[],
  { settings, verifier }: JudgingContext,
  now: number,
): Promise<Finding> {
  const place = settings.collateral ?? 'the collateral services';
  const error = judged.find((one) => isOfCollateral(one.error))?.error;
  if (error !== undefined)
    return failure('collateral', error, remedyOf(error, { settings, verifier }), `${place}: ${messageChain(error)}`);
  const claims = judged.flatMap(({ verdict }) => (verdict ? [verdict.claims] : []));
  if (claims.length === 0) return notChecked('collateral', 'no evidence was verified with it');
  const warning = (says: string): Finding => ({ subject: 'collateral', status: 'warning', says, isPublic: true });
  if (verifier.usedCache) return warning("no service delivers it; the agent's cache serves until it expires");
  const endings = settings.collateral === null || verifier.answers.size === 0 ? [] : await verifier.endings();
  const soon = endings.flatMap((one) => (one.end !== null && stateOf(one, now) === 'ending' ? [one.end] : []));
  if (soon.length > 0)
    return warning(`valid, but only until ${dateText(Math.min(...soon))}: renew it as docs/guides/collateral.md says`);
  if (claims.some(({ revocation }) => revocation === 'not checked'))
    return warning("AMD's certificates are valid, but there is no current revocation list");
  if (verifier.answers.size === 0) return notChecked('collateral', 'this evidence needs none');
  return { subject: 'collateral', status: 'ok', says: `valid, from ${place}` };
}

const OTHER_SERVICE = 'name another service (pccs_url or amd_kds_url of the agent; here --pccs or --amd-kds)';

function remedyOf(error: unknown, { settings, verifier }: Omit<JudgingContext, 'witnesses'>): string {
  if (verifier.lacksCertificate) return `Have the host's operator ${INSTALL_PROVIDER}.`;
  if (isNotYetValid(error)) return "It is dated after this machine's time. Check the clock, and try again.";
  if (settings.collateral !== null) return renewal(settings.collateral, settings);
  if (codeOf(error) === 'COLLATERAL_ANSWER_INVALID')
    return `What answers there is no collateral service. Check the address and the proxy, or ${OTHER_SERVICE}.`;
  if (codeOf(error) !== 'COLLATERAL_UNAVAILABLE')
    return 'The service delivers old or wrong data. Have its operator refresh it, or name another one.';
  const cause = error instanceof Error ? error.cause : null;
  if (isCertificateRefused(cause))
    return "Pin the service's certificate in its address, or name its CA in NODE_EXTRA_CA_CERTS.";
  return cause instanceof UnwantedStatus
    ? `The service answers, but not with this collateral. Check the path in its address, tell its operator, or ${OTHER_SERVICE}.`
    : `Check the network and the proxy, or ${OTHER_SERVICE}.`;
}

function renewal(
  path: string,
  { developmentCommand, endpoint, rootFiles, kmsUrls }: JudgingContext['settings'],
): string {
  if (developmentCommand !== null)
    return `Restart ${developmentCommand}, which renews its collateral, and name no other with --collateral.`;
  const socket = endpoint === undefined || endpoint.includes('://') ? '' : ` --endpoint ${shellWord(endpoint)}`;
  const isFolder = existsSync(path) && statSync(path).isDirectory();
  // Nothing can be added to a file that is damaged, or that holds a single set.
  const place = isFolder ? `--cache-dir ${shellWord(path)}` : '--recording renewed.json';
  const roots = rootFiles.map((file) => ` --root ${shellWord(file)}`).join('');
  const fetching = `and with a network \`dstack collateral fetch --evidence evidence.bin ${place}${roots}\``;
  const replacing = isFolder ? '' : ` Then put renewed.json in the place of ${path}.`;
  const ofThisMachine = `\`dstack quote${socket} > evidence.bin\``;
  const kms = URL.parse(kmsUrls[0] ?? '');
  if (kms === null) return `Run ${ofThisMachine}, ${fetching}.${replacing}`;
  // An agent that waits for its keys gives no quote, and needs only the collateral of its KMS.
  const ofKms = `openssl s_client -connect ${shellWord(`${kms.hostname}:${kms.port || 443}`)} < /dev/null | openssl x509 > evidence.bin`;
  return (
    `Run \`${ofKms}\`, ${fetching}. Repeat that for each machine of the KMS.${replacing} ` +
    `For this command to check this machine too, add its evidence once the agent has its keys: ${ofThisMachine}.`
  );
}
