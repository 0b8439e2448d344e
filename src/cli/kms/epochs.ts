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

export async function listEpochs(call: AdminCall): Promise<CommandResult> {
  return resultOf(await call('ListRootEpochs', {}, CALL_MS));
}

export async function createEpoch(call: AdminCall, replace: boolean): Promise<CommandResult> {
  return resultOf(await call('CreateRootEpoch', { replace }, CALL_MS));
}

export async function discardEpoch(call: AdminCall): Promise<CommandResult> {
  return resultOf(await call('DiscardRootEpoch', {}, CALL_MS));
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
  const result = resultOf(
    await call('RollBackEpoch', { root_epoch: rootEpoch, app_id: appId, app_epoch: appEpoch }, CALL_MS),
  );
  const done = isOfRoot ? `root epoch ${rootEpoch}` : `app epoch ${appEpoch} of ${appId}`;
  const text = [
    `This KMS serves ${done} again. Do the same on every replica.`,
    ...(isOfRoot ? ['Applications that pin a later root get no keys.'] : []),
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

function resultOf(json: Readonly<Record<string, unknown>>): CommandResult {
  const answer = new JsonFields(json, 'the answer', (detail) => new CommandError('REFUSED', detail));
  const epochs = answer.objects('epochs', MAX_ROWS);
  const problems = answer.strings('problems', MAX_ROWS);
  const rows = epochs.map((root, epoch) => [String(epoch), root.string('state'), root.string('k256_pubkey')]);
  const newest = epochs.at(-1);
  const advice =
    problems.length > 0 || newest === undefined
      ? problems.map((text) => `PROBLEM: ${text}`)
      : nextStep(newest, epochs.length - 1);
  return {
    text: [
      ...table([['epoch', 'state', 'root public key'], ...rows]),
      '',
      ...advice,
      ...answer.strings('notes', MAX_ROWS, 'optional'),
    ],
    // The newest root also in the form of Bootstrap's answer, which `verify` and `chain register --roots` read.
    json: {
      ...Object.fromEntries(['ca_pubkey', 'k256_pubkey', 'attestation'].map((key) => [key, newest?.string(key)])),
      ...json,
    },
    status: problems.length === 0 ? 0 : 1,
  };
}

function nextStep(root: JsonFields, epoch: number): readonly string[] {
  const [ca, k256] = [root.string('ca_pubkey'), root.string('k256_pubkey')];
  const register = [
    `Register epoch ${epoch}:`,
    `  policy file  append to rootEpochs: { "caPubkey": "${ca}", "k256Pubkey": "${k256}" }`,
    `  chain        dstack chain register --root-epoch ${epoch} --roots <this output with --json> --evidence-url <url> ${ENTRIES}`,
  ];
  const activate = [
    `When every replica lists epoch ${epoch} without a problem, and it is backed up, activate it:`,
    `  policy file  "currentRootEpoch": ${epoch}`,
    `  chain        dstack chain register --root-epoch ${epoch} --activate ${ENTRIES}`,
  ];
  switch (root.string('state')) {
    case 'current':
      return [`No rotation is pending. Applications pin this root with key_provider_id ${ca}`];
    case 'unregistered':
      return register;
    case 'registered':
      return activate;
    case 'pending':
      return [`Epoch ${epoch} is registered in a block that is not confirmed yet. Wait for that.`];
    case 'served':
      return [
        `Epoch ${epoch} has been served, so its number stays with this root. The next rotation activates it again.`,
        ...register,
      ];
    default:
      return ['The policy does not say whether the newest root is registered.', ...register, ...activate];
  }
}
