import { AgentConnection } from '../../../sdk/typescript/src/agent-connection.js';
import { DstackClient } from '../../../sdk/typescript/src/index.js';
import { MAX_ENVELOPE_BYTES } from '../../crypto/sealed-env/envelope.js';
import { isVariableName, type Variables } from '../../crypto/sealed-env/variables.js';
import { hex } from '../../encoding/hex.js';
import { CommandError } from '../../errors/command-error.js';
import { readWholeFile } from '../../files/read-file.js';

export interface RunOptions {
  /** `VAR=name` each. */
  readonly key: readonly string[];
  readonly keyEncoding: 'hex' | 'base64' | 'base64url';
  readonly sealedEnv: readonly string[];
  readonly endpoint?: string;
}

/** Linux's MAX_ARG_STRLEN, for `NAME=value` with its NUL. */
const MAX_ENTRY_BYTES = 131_072;

/** The variables to add, from the guest agent. Each is set once, so that nobody seals a value in place of a key. */
export async function fetchVariables({ key, keyEncoding, sealedEnv, endpoint }: RunOptions): Promise<Variables> {
  const variables = new Map<string, string>();
  const add = (name: string, value: string): void => {
    if (variables.has(name)) throw new CommandError('USAGE', `${name} is set twice by --key or --sealed-env`);
    if (Buffer.byteLength(`${name}=${value}`) >= MAX_ENTRY_BYTES)
      throw new CommandError('USAGE', `${name} is too long for an environment variable (128 KiB)`);
    variables.set(name, value);
  };
  for (const [variable, name] of key.map(readAssignment))
    add(variable, Buffer.from((await new DstackClient(endpoint).getKey(name)).key).toString(keyEncoding));
  for (const file of sealedEnv) {
    const request = { sealed_env: hex(await readWholeFile(file, MAX_ENVELOPE_BYTES)) };
    const answer = await new AgentConnection(endpoint, {}).call('/OpenSealedEnv', request);
    for (const entry of answer.answers('env')) add(entry.text('key'), entry.text('value', ''));
  }
  return variables;
}

function readAssignment(text: string): readonly [variable: string, name: string] {
  const [, variable = '', name = ''] = /^([^=]+)=(.+)$/s.exec(text) ?? [];
  if (!isVariableName(variable))
    throw new CommandError('USAGE', `--key ${text} is not VAR=name, such as DB_KEY=database`);
  return [variable, name];
}
