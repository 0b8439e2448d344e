// A change of the policy as plain data. Hex is in lower case, without 0x. Making an edit twice changes nothing.
import { z } from 'zod';
import { perObject } from '../../../lib/async/per-object.ts';
import { PLATFORMS } from '../../../attestation/tee-variant.ts';
import type { Root } from '../../shared/fleet-folder/roots.ts';
import { versionName } from '../apps/version-name.ts';
import type { Code } from '../finding.ts';

const hexText = z.string().regex(/^[0-9a-f]*$/);
const hashes = z.array(hexText).readonly();
const epoch = z.int().min(0);
const rootKeys = z.object({ caPubkey: hexText, k256Pubkey: hexText });
/** `after` is the number of the last change before the request. No cancellation up to that one counts against it. */
const ofApp = { name: z.string(), appId: hexText, after: z.int() };
const ofVersion = { ...ofApp, composeHash: hexText };

export const editSchema = z.discriminatedUnion('kind', [
  z.object({
    kind: z.literal('allow-kms'),
    name: z.string(),
    measurements: hashes,
    osImage: hexText.nullable(),
    /** Only a contract lists devices. */
    device: hexText.nullable(),
    /** For a fleet's first machine, the platforms of its replicas. A new store allows KMSs only there. */
    firstPlatforms: z.array(z.enum(PLATFORMS)).readonly().nullable(),
  }),
  z.object({ kind: z.literal('allow-device'), name: z.string(), device: hexText }),
  z.object({ kind: z.literal('remove-kms'), name: z.string(), measurements: hashes }),
  /** `known` has those that must go even where no search of a contract's events finds them. */
  z.object({ kind: z.literal('remove-other-kmss'), kept: hashes, known: hashes }),
  z.object({ kind: z.literal('register-root'), epoch, root: rootKeys }),
  /** Fills a contract's lists for this root epoch. A store has one set of lists for all. */
  z.object({ kind: z.literal('carry-over'), epoch, osImages: hashes, measurements: hashes, devices: hashes }),
  z.object({
    kind: z.literal('activate-root'),
    epoch,
    root: rootKeys,
    /** It is refused if the policy allows a KMS that this lacks. It is null if the change removes all others. */
    known: hashes.nullable(),
    /** After a leak, it is refused if a contract has an application with a version, and this lacks its id. */
    knownApps: hashes.optional(),
  }),
  z.object({ kind: z.literal('withdraw-root'), epoch }),
  /** Stops the sealing of secrets to the roots up to this one, until the next is activated. A contract cannot. */
  z.object({ kind: z.literal('mark-root-leak'), epoch }),
  /** Keeps every application on the current root, apart from those with these ids. */
  z.object({ kind: z.literal('stay-all'), except: hashes }),
  /** Until this root epoch is current, it ends all stays, and withdraws a root that a store has prepared for it. */
  z.object({ kind: z.literal('end-stays'), epoch }),
  z.object({ kind: z.literal('set-app-epoch'), appId: hexText, epoch }),
  z.object({ kind: z.literal('mark-app-leak'), appId: hexText, epoch, served: z.array(z.string()).readonly() }),
  /** Unlike `revoke-versions`, it does not bar them, so that a guest can be allowed again to save its data. */
  z.object({ kind: z.literal('remove-leaked-versions'), versions: z.array(z.string()).readonly() }),
  z.object({ kind: z.literal('revoke-versions'), versions: z.array(z.string()).readonly() }),
  z.object({ kind: z.literal('create-app'), name: z.string() }),
  /** The first version also confines its application to these platforms. */
  z.object({
    kind: z.literal('allow-version'),
    ...ofVersion,
    rootEpoch: epoch,
    osImages: hashes,
    platforms: z.array(z.enum(PLATFORMS)).readonly(),
    gcpProjects: z.array(z.string()).readonly().nullable(),
  }),
  z.object({ kind: z.literal('remove-version'), ...ofVersion }),
  /** `known` has those that must go even where no search of a contract's events finds them. */
  z.object({ kind: z.literal('remove-other-versions'), ...ofApp, kept: hashes, known: hashes }),
  /** A chain adds these two by itself, from the table `[timelock]`. */
  z.object({ kind: z.literal('accept-ownership') }),
  z.object({ kind: z.literal('raise-delay'), seconds: z.int() }),
]);

export type Edit = z.infer<typeof editSchema>;
export type EditOf<Kind extends Edit['kind']> = Extract<Edit, { kind: Kind }>;

/** Its edits come into force together, in their order. `code` and `subject` are those of its findings. */
export interface Change {
  readonly code: Code;
  readonly subject: string;
  readonly edits: readonly Edit[];
}

const keysOf = (root: Root): z.infer<typeof rootKeys> => ({ caPubkey: root.ca_pubkey, k256Pubkey: root.k256_pubkey });

export function activation(rootEpoch: number, root: Root, known: readonly string[] | null): EditOf<'activate-root'> {
  return { kind: 'activate-root', epoch: rootEpoch, root: keysOf(root), known };
}

/** The change that registers a root's public keys without activating it, and makes these further edits. */
export function registration(rootEpoch: number, root: Root, ...further: readonly Edit[]): Change {
  const edits: Edit[] = [{ kind: 'register-root', epoch: rootEpoch, root: keysOf(root) }, ...further];
  return { code: 'REGISTER_ROOT', subject: String(rootEpoch), edits };
}

/** Such as "register root epoch 0 and allow the KMS kms-2". */
export function inWords(edits: readonly Edit[]): string {
  return new Intl.ListFormat('en').format(edits.map(editInWords));
}

/** The same with the values, for whoever makes the edits by hand or compares them with a store. */
export function withValues(edits: readonly Edit[]): string {
  return new Intl.ListFormat('en').format(edits.map((edit) => editInWords(edit) + valuesOf(edit)));
}

function valuesOf(edit: Edit): string {
  if (edit.kind === 'register-root') return ` from roots/${edit.epoch}.json`;
  if (edit.kind !== 'allow-kms' && edit.kind !== 'remove-kms') return '';
  const measurements = edit.measurements.map((one) => `measurement ${one}`).join(' and ');
  return `, with ${measurements}${edit.kind === 'allow-kms' ? ` and OS image ${edit.osImage}` : ''}`;
}

function editInWords(edit: Edit): string {
  switch (edit.kind) {
    case 'allow-kms':
      return `allow the KMS ${edit.name}`;
    case 'allow-device':
      return `allow the present host of ${edit.name}`;
    case 'remove-kms':
      return `remove the KMS ${edit.name}`;
    case 'remove-other-kmss':
      return 'remove every KMS but the new ones';
    case 'register-root':
      return `register root epoch ${edit.epoch}`;
    case 'carry-over':
      return `carry the OS images, KMSs and devices in use over to root epoch ${edit.epoch}`;
    case 'activate-root':
      return `activate root epoch ${edit.epoch}`;
    case 'withdraw-root':
      return `withdraw the root that was prepared as epoch ${edit.epoch}`;
    case 'mark-root-leak':
      return `mark root epoch ${edit.epoch} as leaked`;
    case 'stay-all':
      return 'let every application stay on its root';
    case 'end-stays':
      return 'end all stays';
    case 'set-app-epoch':
      return `set the app epoch of ${edit.appId} to ${edit.epoch}`;
    case 'mark-app-leak':
      return `record the leak, block every version so far, and set the app epoch of ${edit.appId} to ${edit.epoch}`;
    case 'remove-leaked-versions':
      return 'remove every version that had the leaked keys';
    case 'revoke-versions':
      return 'revoke every version that had the leaked keys';
    case 'create-app':
      return `create ${edit.name}`;
    case 'allow-version':
      return `allow ${versionName(edit.name, edit)} on ${edit.platforms.join(', ')}`;
    case 'remove-version':
      return `revoke ${versionName(edit.name, edit)}`;
    case 'remove-other-versions':
      return `revoke every ${edit.kept.length > 0 ? 'earlier ' : ''}version of ${edit.name}`;
    case 'accept-ownership':
      return 'accept the ownership';
    case 'raise-delay':
      return `raise the delay to ${durationInWords(edit.seconds)}`;
  }
}

export const durationInWords = (seconds: number): string =>
  seconds > 0 && seconds % 3600 === 0 ? `${seconds / 3600} h` : `${seconds} s`;

export const removesVersions = ({ kind }: Edit): boolean =>
  kind === 'remove-version' || kind === 'remove-other-versions';

export const isRevocation = (edit: Edit): boolean =>
  removesVersions(edit) || ['remove-kms', 'remove-other-kmss', 'withdraw-root', 'revoke-versions'].includes(edit.kind);

export const activates = (edits: readonly Edit[]): boolean => edits.some(({ kind }) => kind === 'activate-root');

/** True if one of these edits is the same decision as `edit`, even with another detail, such as a corrected device. */
export function hasDecision(edits: readonly Edit[], edit: Edit): boolean {
  return decisionsIn(edits).has(keptDecisionOf(edit));
}

/** Kept, since one list of hundreds is searched for each edit of another. No list of edits is ever changed. */
const decisionsIn = perObject((edits: readonly Edit[]): ReadonlySet<string> => new Set(edits.map(decisionOf)));
const keptDecisionOf = perObject(decisionOf);

function decisionOf(edit: Edit): string {
  if (edit.kind === 'remove-other-kmss') return JSON.stringify([edit.kind, edit.kept.toSorted()]);
  // A version that is asked for meanwhile joins `kept`, and must not start the revocation's delay again.
  if (edit.kind === 'remove-other-versions') return JSON.stringify([edit.kind, edit.appId, edit.after]);
  if ('composeHash' in edit) return JSON.stringify([edit.kind, edit.appId, edit.composeHash]);
  if (edit.kind === 'allow-device' || edit.kind === 'create-app' || edit.kind === 'raise-delay')
    return JSON.stringify(edit);
  const keys = 'root' in edit ? edit.root.k256Pubkey : 'measurements' in edit ? edit.measurements.toSorted() : null;
  return JSON.stringify([edit.kind, 'epoch' in edit ? edit.epoch : null, keys]);
}
