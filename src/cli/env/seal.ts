import { existsSync } from 'node:fs';
import { sealEnv } from '../../client/seal-env.js';
import { decodeEnvelope, MAX_ENVELOPE_BYTES } from '../../crypto/sealed-env/envelope.js';
import { checkAllowed } from '../../crypto/sealed-env/variables.js';
import { parseDotenv } from '../../encoding/dotenv.js';
import { hex } from '../../encoding/hex.js';
import { decodeText } from '../../encoding/text.js';
import { CommandError } from '../../errors/command-error.js';
import { FormatError, readOrThrow, tryRead } from '../../errors/format-error.js';
import { readWholeFileSync } from '../../files/read-file.js';
import { type CommandIo, readInput } from '../command-io.js';
import type { CommandResult } from '../command-result.js';
import { selectedSystem } from '../dev/system-file.js';
import { appIdOf, readAppCompose } from '../init/project.js';
import { replaceUserFile } from '../replace-file.js';
import { readNamed } from '../run-command.js';

export interface SealOptions {
  readonly kmsUrl?: string;
  readonly compose: string;
  readonly appId?: string;
  readonly legacy: boolean;
  readonly output?: string;
}

export async function sealFile(file: string, options: SealOptions, io: CommandIo): Promise<CommandResult> {
  const { legacy, output = legacy ? '.encrypted-env' : '.sealed-env' } = options;
  const compose = readAppCompose(options.compose);
  if (compose.keyProvider !== 'kms' || compose.keyProviderId.length === 0)
    throw new CommandError(
      'USAGE',
      `${options.compose} pins no KMS in key_provider_id, so no public key can be verified`,
    );
  const appId = options.appId ?? appIdOf(options.compose, compose);
  const bytes = await readInput(file, io);
  const variables = readNamed(file, () => parseDotenv(bytes));
  if (variables.size === 0) throw new CommandError('USAGE', `${file} sets no variable`);
  readOrThrow(
    () => checkAllowed(variables, compose.allowedEnvs),
    (reason) =>
      new CommandError(
        'REFUSED',
        `${file} ${reason}. Add the name under environment in the Compose file, then run \`dstack init --force\``,
      ),
  );
  checkReplaceable(output);
  const url = options.kmsUrl ?? selectedSystem('--kms-url').kmsUrl;
  await replaceUserFile(output, await sealEnv(variables, { url, root: hex(compose.keyProviderId), appId, legacy }));
  const names = [...variables.keys()];
  return { text: [`sealed ${names.join(', ')} for application ${appId} in ${output}`], json: { appId, names, output } };
}

/** A slip in `--output` must not destroy the only readable copy of the secrets. */
function checkReplaceable(path: string): void {
  if (path === '-') throw new CommandError('USAGE', '--output must name a file');
  if (!existsSync(path)) return;
  const content = readWholeFileSync(path, MAX_ENVELOPE_BYTES);
  const text = tryRead(() => decodeText(content));
  const isDotenv = typeof text === 'string' && /^[\w ]+=/m.test(text);
  if (isDotenv || (content.length > 0 && tryRead(() => decodeEnvelope(content)) instanceof FormatError))
    throw new CommandError(
      'REFUSED',
      `${path} exists and is no sealed environment: remove it, or give another --output`,
    );
}
