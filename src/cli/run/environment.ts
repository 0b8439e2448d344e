import { dirname } from 'node:path';
import { AgentConnection } from '../../../sdk/typescript/src/agent-connection.ts';
import { DstackClient, DstackError } from '../../../sdk/typescript/src/index.ts';
import { MAX_ENVELOPE_BYTES } from '../../lib/crypto/sealed-env/envelope.ts';
import { isVariableName, type Variables } from '../../lib/crypto/sealed-env/variables.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { readWholeFile } from '../../lib/files/read-file.ts';
import { askKey, epochOptionsText, type KeySource } from '../agent-client/ask-key.ts';
import { checkEntrySize } from './entry-size.ts';

export interface RunOptions extends KeySource {
  /** `VAR=name` each. */
  readonly key: readonly string[];
  readonly keyEncoding: 'hex' | 'base64' | 'base64url';
  readonly sealedEnv: readonly string[];
  readonly service?: string;
}

/** The variables to add, from the guest agent. Each is set once, so that nobody seals a value in place of a key. */
export async function fetchVariables(options: RunOptions, say: (line: string) => void): Promise<Variables> {
  const { key, keyEncoding, sealedEnv, endpoint } = options;
  const warn = (warning: string): void => say(`warning: ${warning}`);
  if (key.length === 0 && (options.rootEpoch ?? options.appEpoch) !== undefined)
    throw new CommandError(
      'USAGE',
      '--root-epoch and --app-epoch choose the keys of --key; a sealed file names its own epochs',
    );
  const [keys, sealed] = [new Map<string, string>(), new Map<string, string>()];
  const add = (variables: Map<string, string>, name: string, value: string): void => {
    if (keys.has(name) || sealed.has(name))
      throw new CommandError('USAGE', `${name} is set twice by --key or --sealed-env`);
    variables.set(name, value);
  };
  for (const [variable, name] of key.map(readAssignment)) {
    const { key: bytes, epochs } = await askKey(name, options);
    add(keys, variable, Buffer.from(bytes).toString(keyEncoding));
    if (epochs !== null) say(`${variable} is the key of ${epochOptionsText(epochs)}`);
  }
  for (const file of sealedEnv) {
    const request = { sealed_env: hex(await readWholeFile(file, MAX_ENVELOPE_BYTES)) };
    const answer = await new AgentConnection(endpoint, {})
      .call('/OpenSealedEnv', request)
      .catch(async (error: unknown) => {
        throw endpoint === process.env['DSTACK_SIMULATOR_ENDPOINT'] ? await withAdvice(file, error) : error;
      });
    for (const entry of answer.answers('env')) add(sealed, entry.text('key'), entry.text('value', ''));
  }
  const needsCompose = sealedEnv.length > 0 || options.service !== undefined;
  const variables = new Map([...(needsCompose ? await asComposeSets(sealed, options, warn) : []), ...keys]);
  for (const [name, value] of variables) checkEntrySize(name, value);
  return variables;
}

/** The agent cannot know why a file is not for it. In a shell of `dstack dev`, the files beside it can tell. */
async function withAdvice(file: string, error: unknown): Promise<unknown> {
  if (!process.env['DSTACK_DEV_DIR'] || !(error instanceof DstackError) || error.code !== 'INVALID_ARGUMENT')
    return error;
  const advice = await import('../shared/project/development-advice.ts')
    .then(({ sealedFileAdvice }) => sealedFileAdvice(dirname(file)))
    .catch(() => null);
  return advice === null ? error : new CommandError('USAGE', `${error.message}\n${advice}`);
}

/** The Compose file comes from the agent, so it is the measured one. */
async function asComposeSets(
  sealed: Variables,
  { service, endpoint }: RunOptions,
  warn: (warning: string) => void,
): Promise<Variables> {
  const [{ composeInside }, { environmentOf, environmentOfAny }] = await Promise.all([
    import('../shared/compose/docker-compose.ts'),
    import('./service-environment.ts'),
  ]);
  const appCompose = await new DstackClient(endpoint).info().then(
    (info) => info.tcb_info.app_compose,
    (error: unknown) => {
      if (service !== undefined) throw error;
      warn(`sealed values are set under their own names, since the Compose file is not known: ${messageChain(error)}`);
      return '';
    },
  );
  const services = composeInside(appCompose)?.services;
  if (services === undefined && service !== undefined)
    throw new CommandError('USAGE', '--service needs an application with a Compose file, and the agent has none');
  if (services === undefined) return sealed;
  const situation = { services, sealed, present: process.env, warn };
  return service === undefined ? environmentOfAny(situation) : environmentOf(service, situation);
}

function readAssignment(text: string): readonly [variable: string, name: string] {
  const [, variable = '', name = ''] = /^([^=]+)=(.+)$/s.exec(text) ?? [];
  if (!isVariableName(variable))
    throw new CommandError('USAGE', `--key ${text} is not VAR=name, such as DB_KEY=database`);
  return [variable, name];
}
