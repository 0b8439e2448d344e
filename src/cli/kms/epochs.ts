import { Admin, type RootEpoch, type RootEpochsResponse } from '../../../gen/dstack/kms/v1/admin_pb.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { readPath } from '../../lib/files/path.ts';
import { joinCredentials } from '../../kms/roots/join-credentials.ts';
import type { CommandResult } from '../command-result.ts';
import { table } from '../table.ts';
import type { AdminCall } from '../shared/admin/admin-client.ts';
import { sentJson, withFields } from '../shared/admin/prpc-messages.ts';

/** Milliseconds: these calls wait for evidence and the policy, and the KMS ends them a little earlier. */
const CALL_MS = 35_000;
/** A contract starts each epoch with empty allow lists. */
const ENTRIES = '--os-image <hash> --mr-aggregated <hash> --kms-device <hash>';
const NEW_KEYS =
  'Under a new app epoch, a machine boots only on a fresh disk, unless its app-compose.json says otherwise: see "Disks" in docs/guides/rotating-keys.md.';

export async function listEpochs(call: AdminCall): Promise<CommandResult> {
  return resultOf(await call(Admin.method.listRootEpochs, {}, CALL_MS));
}

export async function checkAppEpoch(call: AdminCall, appId: string): Promise<CommandResult> {
  const answer = await call(Admin.method.checkAppEpoch, { appId: Buffer.from(appId, 'hex') }, CALL_MS);
  const problems = withFields(answer, 'problems').problems.map((text) => `PROBLEM: ${text}`);
  return {
    text: [...problems, ...answer.notes, NEW_KEYS],
    json: sentJson(answer),
    status: problems.length === 0 ? 0 : 1,
  };
}

export async function createEpoch(call: AdminCall, replace: boolean, leaked = false): Promise<CommandResult> {
  if (!leaked) return resultOf(await call(Admin.method.createRootEpoch, { replace }, CALL_MS));
  const answer = await call(Admin.method.createRootEpoch, { replace, leaked }, CALL_MS);
  if (answer.epochs.at(-2)?.leaked !== true)
    throw new CommandError('REFUSED', 'the newest root does not record the leak, so do not register it');
  // A repetition would make another root, so other problems do not fail this step.
  return { ...resultOf(answer), status: 0 };
}

export async function discardEpoch(call: AdminCall): Promise<CommandResult> {
  const before = withFields(await call(Admin.method.listRootEpochs, {}, CALL_MS), 'epochs').epochs;
  const result = resultOf(await call(Admin.method.discardRootEpoch, {}, CALL_MS));
  if (before.at(-2)?.leaked !== true) return result;
  const warning =
    'Warning: that root recorded a leak, which this KMS has now forgotten. Unless it was a false alarm, run `dstack kms epochs create --leaked` again.';
  return { ...result, text: [...result.text, warning] };
}

export interface RollbackOptions {
  readonly rootEpoch?: number;
  readonly appId?: string;
  readonly appEpoch?: number;
  readonly falseAlarm?: boolean;
}

export async function rollBackEpoch(
  call: AdminCall,
  { rootEpoch, appId, appEpoch, falseAlarm = false }: RollbackOptions,
): Promise<CommandResult> {
  const isOfRoot = rootEpoch !== undefined && appId === undefined && appEpoch === undefined;
  const isOfApp = rootEpoch === undefined && appId !== undefined && appEpoch !== undefined;
  if (!isOfRoot && !isOfApp) throw new CommandError('USAGE', 'name either --root-epoch, or --app-id and --app-epoch');
  const request = isOfRoot ? { rootEpoch } : { appId: Buffer.from(appId ?? '', 'hex'), appEpoch: appEpoch ?? 0 };
  const answer = await call(Admin.method.rollBackEpoch, { ...request, falseAlarm }, CALL_MS);
  const result = resultOf(answer);
  const isOfStay = answer.epochs[rootEpoch ?? -1]?.state === 'retired';
  const done = isOfRoot ? `root epoch ${rootEpoch}` : `app epoch ${appEpoch} of ${appId}`;
  const text = [
    `This KMS has gone back to ${done}. Do the same on every replica: until then, any of them may refuse its keys.`,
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
  const request = { sourceUrl: url, sourceToken: token, launchTicket };
  return resultOf(await call(Admin.method.fetchRootEpochs, request, CALL_MS));
}

function credentialsOf({ tokenFile, ticketFile }: CredentialOptions): ReturnType<typeof joinCredentials> {
  const pathOf = (file: string | undefined): string | null => (file === undefined ? null : readPath(file));
  try {
    return joinCredentials({ joinTokenFile: pathOf(tokenFile), joinTicketFile: pathOf(ticketFile) });
  } catch (error) {
    throw new CommandError('USAGE', messageChain(error));
  }
}

function resultOf(answer: RootEpochsResponse): CommandResult {
  const { epochs, problems, notes, applicationProblems: ofApps } = withFields(answer, 'epochs', 'problems');
  const ofKms = problems.filter((text) => !ofApps.includes(text));
  const rows = epochs.map((root, epoch) => [
    String(epoch),
    root.state,
    `${hex(root.k256Pubkey)}${root.leaked ? '  leaked' : ''}`,
  ]);
  const newest = epochs.at(-1);
  const advice = [
    ...[...ofKms, ...ofApps].map((text) => `${problems.includes(text) ? 'PROBLEM' : 'WARNING'}: ${text}`),
    ...(ofKms.length > 0 || newest === undefined ? [] : nextStep(newest, epochs, ofApps.length === 0)),
  ];
  return {
    text: [
      ...table([['epoch', 'state', 'root public key'], ...rows]),
      '',
      ...advice,
      ...notes.filter((text) => !ofApps.includes(text)),
    ],
    // The newest root also in the form of Bootstrap's answer, which `verify` and `chain register --roots` read.
    json: {
      ...(newest && {
        ca_pubkey: hex(newest.caPubkey),
        k256_pubkey: hex(newest.k256Pubkey),
        attestation: hex(newest.attestation),
      }),
      ...sentJson(answer),
    },
    status: problems.length === 0 ? 0 : 1,
  };
}

function nextStep(root: RootEpoch, epochs: readonly RootEpoch[], mayActivate: boolean): readonly string[] {
  const epoch = epochs.length - 1;
  // After a leak, every application gets a fresh disk.
  const disks = epochs.at(-2)?.leaked === true ? ' --fresh-disk' : '';
  const ca = hex(root.caPubkey);
  const register = [
    `Register epoch ${epoch}:`,
    `  policy file  dstack policy register-root <this output with --json> --root-epoch ${epoch} --policy <file>`,
    `  chain        dstack chain register --root-epoch ${epoch} --roots <this output with --json> --evidence-url <url> ${ENTRIES}`,
  ];
  const activate = [
    `When every replica lists epoch ${epoch} without a problem, and it is backed up, activate it:`,
    `  policy file  dstack policy activate-root --root-epoch ${epoch}${disks} --policy <file>`,
    `  chain        dstack chain register --root-epoch ${epoch} --activate${disks} ${ENTRIES}`,
  ];
  switch (root.state) {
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
