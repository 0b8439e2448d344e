import { stat } from 'node:fs/promises';
import type { Environment } from '../../http/client/environment.ts';
import { type ConfigDocument, sourceOf } from '../../lib/config/config-files.ts';
import { parseKmsConfig, readKmsConfig } from '../../kms/config/kms-config.ts';
import { refuseRelatedCas } from '../related-cas.ts';
import { kmsConfigErrors } from '../../app/config-errors.ts';
import { otlpSettings } from '../../daemon/config/otlp-settings.ts';
import { weakChoicesLines } from '../../daemon/config/weak-choices.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import type { CommandResult } from '../command-result.ts';
import { tryAudit } from '../kms/check/audit.ts';
import { tryKeyDirectory } from '../kms/check/key-directory.ts';
import { shellWord } from '../shell-word.ts';
import type { Rehearsal } from '../rehearsal.ts';
import { chosenKmsConfig } from '../shared/admin/chosen-config.ts';
import { type Check, checkAgent, checkVerifier } from './other-services.ts';

export type ServiceName = 'kms' | 'agent' | 'verifier';

const REHEARSALS: Readonly<Record<ServiceName, Check>> = { kms: checkKms, agent: checkAgent, verifier: checkVerifier };

/**
 * `dstack config check`: whether a service would start with this configuration.
 * @param given as for the service: read after the default files, or null
 */
export async function checkConfig(
  service: ServiceName,
  given: string | null,
  environment: Environment,
): Promise<CommandResult> {
  const file = service === 'kms' ? chosenKmsConfig(given) : given;
  try {
    const [document, { problems, notes, weakChoices }] = await REHEARSALS[service](file, environment);
    if (problems.length > 0) throw new ConfigError('CONFIG_INVALID', `${sourceOf(document)}: ${problems.join('; ')}`);
    const traces = otlpSettings(environment);
    if (traces !== null) notes.push(`traces go to ${new URL(traces.url).origin}, which was not contacted`);
    notes.push(notTried(service, file === null ? '' : ` --config ${shellWord(file)}`));
    const { files } = document;
    if (files.length === 0)
      throw new CommandError('USAGE', `no configuration of the ${service} was found: name its file`);
    return {
      text: [`OK  ${files.join(', ')}`, ...notes],
      warnings: weakChoicesLines(weakChoices),
      json: { valid: true, files, notes, weak_choices: weakChoices },
    };
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    throw new CommandError(error.code === 'CONFIG_INVALID' ? 'REFUSED' : 'USAGE', messageChain(error));
  }
}

function notTried(service: ServiceName, option: string): string {
  switch (service) {
    case 'kms':
      return `not checked: policy, collateral and evidence; \`dstack kms check${option}\` tries them`;
    case 'agent':
      return `not checked: device, collateral and KMS; \`dstack doctor${option}\` tries them in the guest. Only a start shows whether its ports and sockets can be opened`;
    case 'verifier':
      return 'not checked: whether valid collateral and OS images can be had';
  }
}

async function checkKms(file: string | null, environment: Environment): Promise<readonly [ConfigDocument, Rehearsal]> {
  const document = readKmsConfig(file);
  const source = sourceOf(document);
  const config = refuseRelatedCas(parseKmsConfig(document.value, source, environment), source);
  const keys = await tryKeyDirectory(config, file);
  // A file may be checked on another machine. A folder that is here, but closed to this user, is no sign of that.
  const isHere = await stat(keys.tried).then(
    () => true,
    (error: NodeJS.ErrnoException) => error.code !== 'ENOENT',
  );
  const rehearsal = await (await import('../kms/check/rehearse-kms.ts')).rehearseKms(config);
  const { problems, notes } = rehearsal;
  if (isHere && keys.status !== 'failed' && config.audit.directory === null) {
    const audit = await tryAudit(config);
    if (audit.status === 'failed') problems.push(`audit log ${audit.tried}: ${audit.says}`);
  }
  problems.unshift(...kmsConfigErrors(config, document));
  if (keys.status === 'warning') notes.push(`warning: the key directory ${keys.tried} ${keys.says}`);
  if (keys.status !== 'failed') return [document, rehearsal];
  if (isHere) problems.push(`key directory ${keys.tried}: ${keys.says}`);
  else notes.push(`not checked: the key directory ${keys.tried}, which is not on this machine and is needed at start`);
  return [document, rehearsal];
}
