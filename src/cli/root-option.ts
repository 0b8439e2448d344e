import { readHex } from '../lib/encoding/hex.ts';
import { tryRead } from '../lib/errors/format-error.ts';
import { type CommandIo, readInputText } from './command-io.ts';

/** The text of `--root-ca`, which is hex or names a file. */
export async function rootOf(root: string, io: CommandIo): Promise<string> {
  return root !== '' && tryRead(() => readHex(root)) instanceof Uint8Array ? root : readInputText(root, io);
}
