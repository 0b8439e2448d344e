import { CommandError } from '../../lib/errors/command-error.ts';
import { askKey, epochOptionsText, type KeySource } from './ask-key.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { CommandOutput, CommandResult } from '../command-result.ts';

export interface KeyOptions extends KeySource {
  readonly hex?: boolean;
  readonly allowEmptyName?: boolean;
}

/** `dstack key get`: the key of that name, as applications get it. */
export async function getKey(name: string, options: KeyOptions, output: CommandOutput): Promise<CommandResult> {
  if (name === '' && !options.allowEmptyName)
    throw new CommandError(
      'USAGE',
      'the name of the key is empty: is a variable not set? --allow-empty-name gives that key',
    );
  const { key, signatureChain, epochs } = await askKey(name, options);
  if (epochs !== null) output.err(`This is the key of ${epochOptionsText(epochs)}`);
  const named = epochs === null ? {} : { root_epoch: epochs.rootEpoch, app_epoch: epochs.appEpoch };
  return {
    text: [hex(key)],
    json: { key: hex(key), signature_chain: signatureChain.map(hex), ...named },
    ...(options.hex ? {} : { bytes: key }),
  };
}
