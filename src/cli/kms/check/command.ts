import { type Environment, proxyOfEnvironment } from '../../../http/client/environment.ts';
import type { CheckName } from '../../../kms/health/readiness.ts';
import { requireSecp256k1Binding } from '../../../lib/crypto/secp256k1-choice.ts';
import { sourceOf, type ConfigDocument } from '../../../lib/config/config-files.ts';
import { type KmsConfig, parseKmsConfig, readKmsConfig } from '../../../kms/config/kms-config.ts';
import { refuseRelatedCas } from '../../related-cas.ts';
import { kmsConfigErrors } from '../../../app/config-errors.ts';
import { unwritableFolders } from '../../../kms/config/unwritable-folders.ts';
import { weakChoicesLines } from '../../../daemon/config/weak-choices.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { ConfigError } from '../../../lib/errors/config-error.ts';
import type { CommandResult } from '../../command-result.ts';
import { rehearseKms } from './rehearse-kms.ts';
import { table } from '../../table.ts';
import { tryAmdLists } from './amd-lists.ts';
import { tryAudit } from './audit.ts';
import { tryCollateral, tryCollateralCache } from './collateral.ts';
import { attestOwnMachine, tryEvidence } from './evidence.ts';
import { tryImageServer } from './image-server.ts';
import { trySources } from './join.ts';
import { tryKeyDirectory } from './key-directory.ts';
import { tryOwnPlatform } from './own-platform.ts';
import { tryKnownImages, tryPolicy } from './policy.ts';
import { tryReplicas } from './replicas.ts';
import { trySelfAuthorization } from './self-authorization.ts';
import { type PastOptions, tryServedApplications } from './served-applications.ts';
import { trySnpMinimum } from './sev-snp.ts';
import { fault, type Trial } from './trial.ts';
import { chosenKmsConfig } from '../../shared/admin/chosen-config.ts';

/** For each readiness check of a KMS, the row that tries it, or what to call it among the things not checked. */
const READINESS: Readonly<Record<CheckName, { readonly row: string } | { readonly notChecked: string }>> = {
  'root keys': { row: 'key directory' },
  'root epochs': { row: 'key directory' },
  policy: { row: 'self-authorization' },
  'audit log': { row: 'audit log' },
  collateral: { row: 'collateral' },
  clock: { row: 'collateral' },
  certificates: { notChecked: 'expiry of certificates' },
  epochs: { notChecked: 'epochs of other replicas' },
  replicas: { row: 'replica' },
  backup: { notChecked: 'stored backups' },
  'in service': { notChecked: 'whether the KMS is in service' },
};

/** To try a port or a lock is to take it, perhaps from a KMS that is starting. */
const BESIDES_READINESS = [
  'whether ports and sockets are free',
  'whether another KMS holds the key directory or the audit log',
  'applications and their OS images',
];

/**
 * `dstack kms check`: tries what a KMS with this configuration needs, and names the rest. Changes nothing.
 * @param given as for `dstack kms --config`, or null
 */
export async function checkKms(
  given: string | null,
  environment: Environment,
  past: PastOptions = {},
): Promise<CommandResult> {
  const file = chosenKmsConfig(given);
  const { config, document } = read(file, environment);
  const keys = await tryKeyDirectory(config, file);
  const { weakChoices, ...rehearsal } = await rehearseKms(config);
  const problems = [...kmsConfigErrors(config, document), ...rehearsal.problems];
  try {
    requireSecp256k1Binding();
  } catch (error) {
    problems.push((error as Error).message);
  }
  const own = attestOwnMachine(config, environment);
  const trials: readonly Trial[] = [
    {
      subject: 'configuration',
      tried: document.files.join(', '),
      status: problems.length === 0 ? 'ok' : 'failed',
      says: problems.join('; ') || 'valid',
    },
    ...config.withoutEffect.map((says) => ({ subject: 'configuration', tried: '', status: 'warning' as const, says })),
    ...ignoredProxy(environment),
    ...(await unwritableFolders(config)).map(({ setting, folder, problem, stillServes }) => ({
      subject: setting,
      tried: folder,
      ...fault(problem, { stillServes }),
    })),
    keys,
    ...(
      await Promise.all([
        tryPolicy(config),
        ...tryKnownImages(config),
        ...tryImageServer(config),
        ...trySnpMinimum(config),
        ...tryCollateral(config, own),
        ...tryAmdLists(config),
        tryCollateralCache(config),
        tryEvidence(config, own),
        trySelfAuthorization(config, own),
        tryAudit(config),
        ...tryServedApplications(config, past),
        ...trySources(config),
        ...tryReplicas(config),
      ])
    ).flat(),
    ...(await tryOwnPlatform(config, own)),
  ];
  const isFine = trials.every(({ status }) => status !== 'failed');
  const open = notChecked(trials);
  const checks = trials.map(({ subject, tried, status, says }) => ({ subject, tried, status, says }));
  return {
    text: [
      ...table(trials.map(({ status, subject, tried, says }) => [status, subject, tried, says])),
      ...weakChoicesLines(weakChoices).flatMap((line) => ['', line]),
      '',
      closingLine(trials, open),
    ],
    json: { ok: isFine, checks, not_checked: open, weak_choices: weakChoices },
    status: isFine ? 0 : 1,
  };
}

function ignoredProxy(environment: Environment): readonly Trial[] {
  const warnings: Trial[] = [];
  proxyOfEnvironment(environment, (says) => warnings.push({ subject: 'proxy', tried: '', status: 'warning', says }));
  return warnings;
}

function closingLine(trials: readonly Trial[], open: readonly string[]): string {
  const listed = (label: string, wanted: Trial['status']): string => {
    const subjects = new Set(trials.filter(({ status }) => status === wanted).map(({ subject }) => subject));
    return subjects.size === 0 ? '' : `${label}: ${[...subjects].join(', ')}. `;
  };
  return `${listed('Failed', 'failed') || 'No failure in what was tried. '}${listed('Warnings', 'warning')}Not checked: ${open.join(', ')}.`;
}

function read(
  file: string | null,
  environment: Environment,
): { readonly config: KmsConfig; readonly document: ConfigDocument } {
  try {
    const document = readKmsConfig(file);
    const source = sourceOf(document);
    return { config: refuseRelatedCas(parseKmsConfig(document.value, source, environment), source), document };
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    throw new CommandError(error.code === 'CONFIG_INVALID' ? 'REFUSED' : 'USAGE', error.message);
  }
}

/** These causes can still stop a KMS that has passed every trial. */
function notChecked(trials: readonly Trial[]): readonly string[] {
  const open = Object.entries(READINESS).flatMap(([name, how]) => {
    if ('notChecked' in how) return [how.notChecked];
    return trials.some(({ subject }) => subject === how.row) ? [] : [name];
  });
  return [...new Set(trials.flatMap(({ untried }) => untried ?? [])), ...open, ...BESIDES_READINESS];
}
