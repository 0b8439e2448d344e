import { keyOfTypedName } from '../../client/dstack-kms.ts';
import type { DstackKmsOptions } from '../../client/index.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { CommandIo } from '../command-io.ts';
import { type CommandOutput, type ExitStatus, printResult } from '../command-result.ts';
import { askKms, type KmsOptions } from './kms-options.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { inDevelopmentShell } from '../shared/development/system-file.ts';
import { shellWord } from '../shell-word.ts';

/** `dstack get-key`: one key from the KMS itself, where there is no guest agent (docs/guides/kms-client.md). */
export function getKeyFromKms(
  name: string,
  { json, ...options }: KmsOptions & { readonly json: boolean },
  io: CommandIo & CommandOutput,
  machine: Partial<DstackKmsOptions> = {},
): Promise<ExitStatus> {
  return printResult(io, json, async () => {
    if (options.kmsUrl.length === 0 && inDevelopmentShell()) {
      const command = `dstack key get ${name.startsWith('-') ? '-- ' : ''}${shellWord(name)}`;
      throw new CommandError('USAGE', `--kms-url is missing. With dstack dev, ask its guest agent: \`${command}\``);
    }
    const { key, rootEpoch, appEpoch } = await askKms(options, io, machine, (kms, epochs) =>
      keyOfTypedName(kms, name, epochs),
    );
    const isRotated = rootEpoch > 0 || appEpoch > 0;
    if (isRotated) io.err(`This is the key of --root-epoch ${rootEpoch} --app-epoch ${appEpoch}`);
    const named = isRotated ? { root_epoch: rootEpoch, app_epoch: appEpoch } : {};
    return { text: [hex(key)], json: { key: hex(key), ...named }, bytes: key };
  });
}
