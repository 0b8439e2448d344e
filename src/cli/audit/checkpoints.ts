import type { ResponseOf } from '../../client/messages.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { JsonFields } from '../../lib/encoding/json-fields.ts';
import { unwrapResponse } from '../../lib/encoding/saved-response.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { readWholeFile, FileError } from '../../lib/files/read-file.ts';
import { MAX_PEER_CHECKPOINTS, readCheckpoint } from '../../kms/audit/read-checkpoint.ts';
import { callUrl } from '../call-url.ts';
import { readNamed } from '../run-command.ts';

const MAX_BYTES = 2 * 1024 * 1024;
const CALL_MS = 10_000;

export type Checkpoint = ReturnType<typeof readCheckpoint>;

/**
 * The checkpoints in an answer to GetMeta: in a file, or from the KMS at an https URL. Nothing is believed for where it
 * comes from: checkpoints are signed.
 * @throws CommandError USAGE, UNAVAILABLE
 */
export async function checkpointsFrom(source: string): Promise<readonly Checkpoint[]> {
  const refuse = (detail: string): CommandError => new CommandError('USAGE', detail);
  const { text } = unwrapResponse(await answerOf(source));
  if (typeof text !== 'string') throw refuse(`${source} ${text.message}`);
  const fields: ResponseOf<'GetMeta'> = new JsonFields(
    readNamed(source, () => readJson(text)),
    source,
    refuse,
  );
  const own = fields.optionalObject('audit_checkpoint');
  const peers = fields.objects('peer_audit_checkpoints', MAX_PEER_CHECKPOINTS, 'optional');
  const found = [...(own === null ? [] : [own]), ...peers].map(readCheckpoint);
  if (found.length === 0) throw refuse(`${source} has no checkpoint of an audit log`);
  return found;
}

async function answerOf(source: string): Promise<Uint8Array> {
  if (!/^https:\/\//i.test(source) || !URL.canParse(source))
    return readWholeFile(source, MAX_BYTES).catch((cause: unknown) => {
      if (cause instanceof FileError && cause.code === 'FILE_TOO_LARGE') throw new CommandError('USAGE', cause.message);
      throw new CommandError('USAGE', `cannot read ${source}: --checkpoint takes a file or an https:// URL`, { cause });
    });
  const url = new URL('/prpc/GetMeta?json', source);
  return (await callUrl(url, { message: {}, timeoutMs: CALL_MS, maxAnswer: MAX_BYTES })).body;
}
