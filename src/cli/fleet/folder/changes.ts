// changes.json records every change that was proposed to a chain. changes/ has only the files that are to be sent now.
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import type { Hex } from '../../../kms/policy/chain/abi.ts';
import { keep, keepJson, readKeptJson } from '../../shared/fleet-folder/disk.ts';
import type { Folder } from '../../shared/fleet-folder/paths.ts';
import { type Code, CODES } from '../finding.ts';
import { editSchema } from '../policy/change.ts';
import { FATES } from '../policy/policy.ts';

const bytes = z.custom<Hex>((value) => typeof value === 'string' && /^0x[0-9a-f]*$/.test(value));

const recordSchema = z.object({
  number: z.int().min(1),
  code: z.custom<Code>((value) => typeof value === 'string' && Object.hasOwn(CODES, value)),
  subject: z.string(),
  edits: z.array(editSchema).readonly(),
  /** An operation goes through a timelock. A cancellation stops waiting operations that would undo the edits. */
  form: z.enum(['operation', 'direct', 'cancellation']),
  /** The owner of the contract at the time. */
  owner: bytes,
  calls: z.array(z.object({ to: bytes, data: bytes })).readonly(),
  salt: bytes,
  /** The newest block at the time. */
  block: z.int(),
  /** As it was last seen. */
  fate: z.enum(FATES),
});

export type ChangeRecord = Readonly<z.infer<typeof recordSchema>>;

const recordFile = ({ directory }: Folder): string => join(directory, 'changes.json');

/** The file for Safe's Transaction Builder, or the script that sends the same transactions from a wallet. */
export const changeFile = ({ directory }: Folder, number: number, extension: 'json' | 'sh' = 'json'): string =>
  join(directory, 'changes', `${number}.${extension}`);

/** @throws CommandError USAGE */
export function readChanges(fleet: Folder): readonly ChangeRecord[] {
  return readKeptJson(recordFile(fleet), z.object({ changes: z.array(recordSchema) }))?.changes ?? [];
}

/** Adds these records, or replaces those with their numbers, all at once. */
export function saveChanges(fleet: Folder, records: readonly ChangeRecord[]): Promise<void> {
  const byNumber = new Map([...readChanges(fleet), ...records].map((record) => [record.number, record]));
  return keepJson(recordFile(fleet), { changes: [...byNumber.values()] });
}

export const hasChangeFile = (fleet: Folder, number: number, extension: 'json' | 'sh' = 'json'): boolean =>
  existsSync(changeFile(fleet, number, extension));

export async function saveChangeFiles(fleet: Folder, number: number, batch: string, script: string | null) {
  await keep(changeFile(fleet, number), batch);
  if (script !== null) await keep(changeFile(fleet, number, 'sh'), script);
}

export async function removeChangeFiles(fleet: Folder, number: number): Promise<void> {
  for (const extension of ['json', 'sh'] as const) await rm(changeFile(fleet, number, extension), { force: true });
}
