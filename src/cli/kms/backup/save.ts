import { existsSync } from 'node:fs';
import { messageChain } from '../../../lib/errors/base.js';
import { CommandError } from '../../../lib/errors/command-error.js';
import { DurableFiles } from '../../../lib/files/durable-files.js';
import type { CommandResult } from '../../command-result.js';
import type { AdminCall } from '../admin-client.js';
import { describeBackup } from './describe.js';
import { regularFile } from '../../replace-file.js';
import { intactBackup } from './inputs.js';

/** `dstack kms backup`. */
export async function saveBackup(call: AdminCall, file: string): Promise<CommandResult> {
  if (file === '-') throw new CommandError('USAGE', '--output takes the name of a file');
  // It may be the only backup of another root.
  if (existsSync(file)) throw new CommandError('USAGE', `${file} exists: choose another name`);
  const target = regularFile(file);
  const answer = await call('CreateBackup');
  const text = String(answer['backup']);
  const backup = await intactBackup(text, 'the answer of the KMS', null);
  await new DurableFiles().replace(target, text, 0o600).catch((error: unknown) => {
    throw new CommandError('USAGE', `cannot write ${file}: ${messageChain(error)}`);
  });
  const problems = Array.isArray(answer['problems']) ? answer['problems'].map(String) : [];
  if (problems.length === 0) return describeBackup(`Wrote ${file}. Give every holder a copy.`, backup, { file });
  const { text: lines, json } = describeBackup(`Wrote ${file}, which may not outlast the next rotation.`, backup, {
    file,
    problems,
  });
  return { text: [...lines, '', ...problems.map((problem) => `PROBLEM: ${problem}`)], json, status: 1 };
}
