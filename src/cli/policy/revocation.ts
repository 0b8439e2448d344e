// Carries out an edit that takes something out of the policy. A mistyped value must not pass for a revocation.
import { isDatabaseUrl } from '../../policy-service/database/database-url.ts';
import { DstackError, orNull } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { refused } from './changes.ts';
import { PolicyDocument } from './document.ts';
import type { FileEdit } from './edit.ts';
import { announcedPlace, type PolicyOptions } from './options.ts';
import { edit, type EditResult } from './run-edit.ts';

interface Revocation {
  /** The values that the operator has named. */
  readonly named: readonly string[];
  /** Changes a policy, and returns the values that it had. */
  readonly remove: (policy: PolicyDocument) => readonly string[];
  /** Says that the policy does not have these values. */
  readonly lack?: (values: string) => string;
  readonly note?: string;
  readonly warn?: (edited: FileEdit) => Iterable<string>;
}

class NothingToRevoke extends CommandError {}

/**
 * A database also shows what it had before, so there a repeated revocation succeeds.
 * @throws CommandError REFUSED
 */
export async function editRevoking(options: PolicyOptions, revocation: Revocation): Promise<EditResult> {
  const { named, remove, note, warn } = revocation;
  const place = announcedPlace(options);
  const missing = new Set(named);
  const change = (policy: PolicyDocument): string[] => {
    for (const value of remove(policy)) missing.delete(value);
    return note === undefined ? [] : [note];
  };
  const attempt = (): Promise<EditResult> =>
    edit({ ...options, policy: place }, change, {
      check: () => assertAllFound(revocation, missing, options),
      warn: (edited) => warn?.(edited) ?? [],
    });
  return attempt().catch(async (error: unknown) => {
    if (!(error instanceof NothingToRevoke) || !isDatabaseUrl(place)) throw error;
    const { withTable } = await import('./stored.ts');
    await withTable(place, async (table) => {
      for await (const { document } of table.history()) {
        // An earlier revision may lack the application, or have a mistake.
        orNull(DstackError, () => change(new PolicyDocument(document)));
        if (missing.size === 0) return;
      }
    });
    return attempt();
  });
}

function assertAllFound(
  { named, lack = (values) => `the policy does not allow ${values}` }: Revocation,
  missing: ReadonlySet<string>,
  { policy }: PolicyOptions,
): void {
  if (missing.size === 0) return;
  const rest = named.filter((value) => !missing.has(value)).join(', ');
  const isFile = policy !== undefined && !isDatabaseUrl(policy);
  const lines = [
    refused(lack([...missing].join(', '))).message,
    ...(isFile
      ? [
          'If you have revoked that before, make sure that this is the file that is served. In a fleet, `dstack fleet status` checks that.',
        ]
      : []),
    ...(rest === '' ? [] : [`The policy STILL ALLOWS ${rest}: repeat the command with only that.`]),
  ];
  throw new NothingToRevoke('REFUSED', lines.join('\n'));
}
