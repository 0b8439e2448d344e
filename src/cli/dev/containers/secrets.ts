import { existsSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { allowedNames, checkValues } from '../../../lib/crypto/sealed-env/allowed-envs.ts';
import { AgentConnection } from '../../../../sdk/typescript/src/agent-connection.ts';
import { valueWarnings } from '../../env/value-warnings.ts';
import { sealEnv } from '../../../client/seal-env.ts';
import { MAX_ENVELOPE_BYTES } from '../../../lib/crypto/sealed-env/envelope.ts';
import type { Variables } from '../../../lib/crypto/sealed-env/variables.ts';
import { dotenvEntries } from '../../../lib/encoding/dotenv.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { decodeText } from '../../../lib/encoding/text.ts';
import { readWholeFileSync } from '../../../lib/files/read-file.ts';
import { readNamed } from '../../run-command.ts';
import type { System } from '../bring-up.ts';
import type { ComposeApplication } from '../compose-application.ts';

/** The file that a host would deliver, and what the guest finds in it. */
export interface Secrets {
  readonly name: string;
  readonly sealed: Uint8Array;
  readonly variables: Variables;
}

/** A guest reads the first of these that exists. */
const SEALED_NAMES = ['.sealed-env', '.encrypted-env'] as const;

/** The files that the secrets of a Compose file can come from. @param plainFile that of `--secrets` */
export function secretFiles(composeFile: string, plainFile: string | undefined): readonly string[] {
  return plainFile === undefined ? SEALED_NAMES.map((name) => join(dirname(composeFile), name)) : [plainFile];
}

export function readPlainSecrets(path: string): { readonly variables: Variables; readonly warnings: string[] } {
  const bytes = readWholeFileSync(path, MAX_ENVELOPE_BYTES);
  const entries = readNamed(path, () => dotenvEntries(bytes));
  const variables = new Map(entries.map(({ name, value }) => [name, value]));
  return { variables, warnings: valueWarnings(entries, decodeText(bytes)) };
}

/** Seals a `.env` file as `dstack env seal` would. Names outside `allowed_envs` are left out, as a guest does. */
export async function sealSecrets(
  path: string,
  { appId, compose }: ComposeApplication,
  { kmsUrl }: System,
  warn: (line: string) => void,
): Promise<Secrets> {
  const plain = readPlainSecrets(path);
  for (const warning of plain.warnings) warn(warning);
  const allowed = allowedNames(compose.allowedEnvs);
  const all = [...plain.variables];
  const variables = new Map(all.filter(([name]) => allowed.includes(name)));
  const others = all.map(([name]) => name).filter((name) => !variables.has(name));
  if (others.length > 0) warn(`${others.join(', ')} of ${path} is left out: allowed_envs does not list it`);
  readNamed(path, () => checkValues(variables, compose.allowedEnvs));
  const sealed = await sealEnv(variables, { url: kmsUrl, root: hex(compose.keyProviderId), appId });
  return { name: SEALED_NAMES[0], sealed, variables };
}

/** Has the agent open the sealed file beside the Compose file. Null if there is none. */
export async function openSecrets({ file, bootSocket, compose }: ComposeApplication): Promise<Secrets | null> {
  const path = secretFiles(file, undefined).find((candidate) => existsSync(candidate));
  if (path === undefined) {
    readNamed('a start without secrets', () => checkValues(new Map(), compose.allowedEnvs));
    return null;
  }
  try {
    const sealed = readWholeFileSync(path, MAX_ENVELOPE_BYTES);
    const response = await new AgentConnection(bootSocket, {}).call('/OpenSealedEnv', { sealed_env: hex(sealed) });
    const entries = response.answers('env').map((entry) => [entry.text('key'), entry.text('value', '')] as const);
    return { name: basename(path), sealed, variables: new Map(entries) };
  } catch (cause) {
    throw new Error(`${path} does not open here (--secrets takes a .env file in its place)`, { cause });
  }
}
