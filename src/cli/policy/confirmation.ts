// A revocation is saved first, whatever the state of the replicas. Its command then succeeds only if they follow it.
import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { DstackError, messageChain } from '../../lib/errors/base.ts';
import { isDatabaseUrl } from '../../policy-service/database/database-url.ts';
import type { CommandResult } from '../command-result.ts';
import { policyDraft } from '../shared/fleet-folder/paths.ts';
import { FLEET_FILE, fleetFileOf, placeOf, type PolicyOptions } from './options.ts';
import type { EditResult } from './run-edit.ts';

/** A replica that is not known to decide by the policy. */
export interface Unconfirmed {
  /** Its name; "" if no replica was asked. */
  readonly replica: string;
  readonly reason: string;
}

/** Asks the replicas of a fleet.toml whether they decide by the policy at `place`. */
export type AskFleet = (fleetFile: string, place: string) => Promise<readonly Unconfirmed[]>;

/** Adds to the result of a saved revocation whether it is in force. The status is 4 if a fleet does not confirm that. */
export async function confirmInForce(
  saved: EditResult,
  options: PolicyOptions,
  askFleet: AskFleet | null,
): Promise<CommandResult> {
  const place = placeOf(options);
  if (options.dryRun || isDraft(place, saved)) return saved;
  const fleetFile = fleetFileOf(place) ?? (existsSync(FLEET_FILE) ? FLEET_FILE : null);
  if (fleetFile === null) return withoutFleet(saved, place);
  const unconfirmed = await askOrExplain(askFleet, fleetFile, place);
  const json = { ...(saved.json as object), inForce: unconfirmed.length === 0, unconfirmed };
  if (unconfirmed.length === 0)
    return { ...saved, json, text: [...saved.text, `This is in force on every replica of ${fleetFile}.`] };
  const text = [
    ...saved.text,
    'This is saved, but not known to be in force:',
    ...unconfirmed.map(({ replica, reason }) => `  ${replica && `${replica}: `}${reason}`),
    `Check that the policy service runs and reads ${place} itself, and that ${fleetFile} names it. Then run \`dstack fleet status\`.`,
  ];
  return { ...saved, json, text, status: saved.status || 4 };
}

async function askOrExplain(askFleet: AskFleet | null, fleetFile: string, place: string): ReturnType<AskFleet> {
  if (askFleet === null) return [{ replica: '', reason: 'this program has no fleet commands, and asks no replica' }];
  return askFleet(fleetFile, place).catch((error: unknown) => {
    if (!(error instanceof DstackError)) throw error;
    return [{ replica: '', reason: messageChain(error) }];
  });
}

/** The draft of a repair and an export are put in force by a later command. */
function isDraft(place: string, { isExport }: EditResult): boolean {
  if (isDatabaseUrl(place)) return false;
  return (isExport && fleetFileOf(place) === null) || resolve(place) === resolve(policyDraft({ directory: '.' }));
}

/** A service reads a database for each answer, and the folder of `dstack dev` has the very file that is served. */
function withoutFleet(saved: CommandResult, place: string): CommandResult {
  if (isDatabaseUrl(place) || existsSync(join(dirname(place), 'dstack-dev.json'))) return saved;
  const warnings = [
    ...(saved.warnings ?? []),
    'Warning: this is in force only where a policy service or a KMS reads this very file.',
  ];
  return { ...saved, warnings, json: { ...(saved.json as object), warnings } };
}
