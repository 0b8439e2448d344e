import { JsonFields } from '../../lib/encoding/json-fields.js';
import { messageChain } from '../../lib/errors/base.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { readPath } from '../../lib/files/path.js';
import { joinCredentials } from '../../kms/roots/join-credentials.js';
import type { CommandResult } from '../command-result.js';
import { table } from '../table.js';
import type { AdminCall } from './admin-client.js';

/** Milliseconds: these calls wait for evidence and the policy, and the KMS ends them a little earlier. */
const CALL_MS = 35_000;
const MAX_ROWS = 1000;
/** A contract starts each epoch with empty allow lists. */
const ENTRIES = '--os-image <hash> --mr-aggregated <hash> --kms-device <hash>';
const UPGRADE = 'upgrade every replica to release 0.4 or later';

export async function listEpochs(call: AdminCall): Promise<CommandResult> {
  return resultOf(await call('ListRootEpochs', {}, CALL_MS));
}

export async function checkAppEpoch(call: AdminCall, appId: string): Promise<CommandResult> {
  const json = await call('CheckAppEpoch', { app_id: appId }, CALL_MS);
  const answer = fieldsOf(json);
  const problems = answer.strings('problems', MAX_ROWS).map((text) => `PROBLEM: ${text}`);
  const safe = `The audit log shows no guest of ${appId} that a new app epoch would strand.`;
  return {
    text: [...(problems.length === 0 ? [safe] : problems), ...answer.strings('notes', MAX_ROWS)],
    json,
    status: problems.length === 0 ? 0 : 1,
  };
}

export async function createEpoch(call: AdminCall, replace: boolean, leaked = false): Promise<CommandResult> {
  if (!leaked) return resultOf(await call('CreateRootEpoch', { replace }, CALL_MS));
  // An older KMS would ignore the field, and make a root that only seems to be safe.
  const before = fieldsOf(await call('ListRootEpochs', {}, CALL_MS)).objects('epochs', MAX_ROWS);
  if (before[0]?.has('leaked') !== true)
    throw new CommandError('REFUSED', `this KMS cannot mark a leak, so no root was made: ${UPGRADE}`);
  const json = await call('CreateRootEpoch', { replace, leaked }, CALL_MS);
  if (fieldsOf(json).objects('epochs', MAX_ROWS).at(-2)?.boolean('leaked', false) !== true)
    throw new CommandError('REFUSED', `the newest root does not mark the leak, so do not register it: ${UPGRADE}`);
  // A repetition would make another root, so other problems do not fail this step.
  return { ...resultOf(json), status: 0 };
}

export async function discardEpoch(call: AdminCall): Promise<CommandResult> {
  const before = fieldsOf(await call('ListRootEpochs', {}, CALL_MS)).objects('epochs', MAX_ROWS);
  const result = resultOf(await call('DiscardRootEpoch', {}, CALL_MS));
  if (before.at(-2)?.boolean('leaked', false) !== true) return result;
  const warning =
    'Warning: that root marked a leak, which this KMS has now forgotten. Unless it was a false alarm, run `dstack kms epochs create --leaked` again.';
  return { ...result, text: [...result.text, warning] };
}

export interface RollbackOptions {
  readonly rootEpoch?: number;
  readonly appId?: string;
  readonly appEpoch?: number;
}

export async function rollBackEpoch(
  call: AdminCall,
  { rootEpoch, appId, appEpoch }: RollbackOptions,
): Promise<CommandResult> {
  const isOfRoot = rootEpoch !== undefined && appId === undefined && appEpoch === undefined;
  const isOfApp = rootEpoch === undefined && appId !== undefined && appEpoch !== undefined;
  if (!isOfRoot && !isOfApp) throw new CommandError('USAGE', 'name either --root-epoch, or --app-id and --app-epoch');
  const json = await call('RollBackEpoch', { root_epoch: rootEpoch, app_id: appId, app_epoch: appEpoch }, CALL_MS);
  const result = resultOf(json);
  const isOfStay = fieldsOf(json).objects('epochs', MAX_ROWS)[rootEpoch ?? -1]?.string('state') === 'retired';
  const done = isOfRoot ? `root epoch ${rootEpoch}` : `app epoch ${appEpoch} of ${appId}`;
  const text = [
    `This KMS serves ${done} again. Do the same on every replica.`,
    ...(isOfRoot && !isOfStay ? ['Applications that pin a later root get no keys.'] : []),
    '',
    ...result.text,
  ];
  // Until the last replica has done it, they disagree.
  return { ...result, text, status: 0 };
}

interface CredentialOptions {
  readonly tokenFile?: string;
  readonly ticketFile?: string;
}

export async function fetchEpochs(call: AdminCall, url: string, options: CredentialOptions): Promise<CommandResult> {
  const { token, launchTicket } = credentialsOf(options);
  const request = { source_url: url, source_token: token, launch_ticket: launchTicket };
  return resultOf(await call('FetchRootEpochs', request, CALL_MS));
}

function credentialsOf({ tokenFile, ticketFile }: CredentialOptions): ReturnType<typeof joinCredentials> {
  const pathOf = (file: string | undefined): string | null => (file === undefined ? null : readPath(file));
  try {
    return joinCredentials({ joinTokenFile: pathOf(tokenFile), joinTicketFile: pathOf(ticketFile) });
  } catch (error) {
    throw new CommandError('USAGE', messageChain(error));
  }
}

function fieldsOf(json: unknown): JsonFields {
  return new JsonFields(json, 'the answer', (detail) => new CommandError('REFUSED', detail));
}

function resultOf(json: Readonly<Record<string, unknown>>): CommandResult {
  const answer = fieldsOf(json);
  const epochs = answer.objects('epochs', MAX_ROWS);
  const problems = answer.strings('problems', MAX_ROWS);
  const ofApps = answer.strings('application_problems', MAX_ROWS, 'optional');
  const ofKms = problems.filter((text) => !ofApps.includes(text));
  const rows = epochs.map((root, epoch) => [
    String(epoch),
    root.string('state'),
    `${root.string('k256_pubkey')}${root.boolean('leaked', false) ? '  leaked' : ''}`,
  ]);
  const newest = epochs.at(-1);
  const advice = [
    ...[...ofKms, ...ofApps].map((text) => `${problems.includes(text) ? 'PROBLEM' : 'WARNING'}: ${text}`),
    ...(ofKms.length > 0 || newest === undefined ? [] : nextStep(newest, epochs.length - 1, ofApps.length === 0)),
  ];
  return {
    text: [
      ...table([['epoch', 'state', 'root public key'], ...rows]),
      '',
      ...advice,
      ...answer.strings('notes', MAX_ROWS, 'optional').filter((text) => !ofApps.includes(text)),
    ],
    // The newest root also in the form of Bootstrap's answer, which `verify` and `chain register --roots` read.
    json: {
      ...Object.fromEntries(['ca_pubkey', 'k256_pubkey', 'attestation'].map((key) => [key, newest?.string(key)])),
      ...json,
    },
    status: problems.length === 0 ? 0 : 1,
  };
}

function nextStep(root: JsonFields, epoch: number, mayActivate: boolean): readonly string[] {
  const ca = root.string('ca_pubkey');
  const register = [
    `Register epoch ${epoch}:`,
    `  policy file  dstack policy register-root <this output with --json> --root-epoch ${epoch} --policy <file>`,
    `  chain        dstack chain register --root-epoch ${epoch} --roots <this output with --json> --evidence-url <url> ${ENTRIES}`,
  ];
  const activate = [
    `When every replica lists epoch ${epoch} without a problem, and it is backed up, activate it:`,
    `  policy file  dstack policy activate-root --root-epoch ${epoch} --policy <file>`,
    `  chain        dstack chain register --root-epoch ${epoch} --activate ${ENTRIES}`,
  ];
  switch (root.string('state')) {
    case 'current':
      return [`No rotation is pending. Applications pin this root with key_provider_id ${ca}`];
    case 'unregistered':
      return register;
    case 'registered':
      return mayActivate ? activate : [];
    case 'pending':
      return [`Epoch ${epoch} is registered in a block that is not confirmed yet. Wait for that.`];
    case 'served':
      return [
        `Epoch ${epoch} has been served, so its number stays with this root. The next rotation activates it again.`,
        ...register,
      ];
    default:
      return [
        'The policy does not say whether the newest root is registered.',
        ...register,
        ...(mayActivate ? activate : []),
      ];
  }
}
