import { z } from 'zod';
import { DRIVER_VERSION, VBIOS_VERSION } from '../../../attestation/gpu/versions.ts';
import { hasProjectsWithoutGcp, type PlatformRules } from '../../../attestation/platform-rules.ts';
import { readSnpTcbRequirements } from '../../../attestation/sev-snp/tcb-requirements.ts';
import { identityNames, tokenAudiences } from '../../../daemon/config/identity-config.ts';
import { perObject } from '../../../lib/async/per-object.ts';
import { hexValue } from '../../../lib/config/values.ts';
import { sha256 } from '../../../lib/crypto/sha256.ts';
import { hex as bytesToHex } from '../../../lib/encoding/hex.ts';
import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import { FormatError, tryRead } from '../../../lib/errors/format-error.ts';
import { gcpProjectList, platformList } from '../../config/platform-values.ts';
import { contestedNameProblems, noteMalformedEntry } from './identity-names.ts';
import { duplicateProblem, problemsOf } from '../../../lib/config/json-problems.ts';
import {
  type DeviceRules,
  deviceWarnings,
  hashProblems,
  isSilentAboutDevices,
  nullsIn,
  platformWarnings,
  revisionProblems,
  statusProblems,
} from './policy-review.ts';
import type { Format } from '../../../lib/config/watched-json-file.ts';
import { EntryMemory } from './entry-memory.ts';
import { linesOf, withoutSharedEntries } from './policy-lines.ts';
import { noteUnreadableStay } from './stays.ts';

const plainHex = (text: string): string => text.toLowerCase().replace(/^0x/, '');
/** Hex with or without 0x in either case, compared without and in lower case. */
const hex = z
  .string()
  .regex(/^(0x)?[0-9a-f]*$/i, 'must be hex')
  .transform(plainHex);
const hexList = z.array(hex).max(65_536).default([]);
/**
 * Lists written for upstream's KMS name SEV-SNP machines by the whole chip id, 64 bytes, and not by its hash
 * (notes/kms.md section 11.2).
 */
const device = hex.transform((id) => (id.length === 128 ? bytesToHex(sha256(Buffer.from(id, 'hex'))) : id));

/** Replaces a malformed hash in a shared list. It matches nothing, and keeps the places of the others. */
const NO_HASH = 'malformed';
const orNoHash = (element: z.ZodType<string>) =>
  z
    .array(element.or(z.unknown().transform(() => NO_HASH)))
    .max(65_536)
    .default([]);
const sharedHexList = orNoHash(hex);
const allowAnyDevice = z
  .boolean()
  .optional()
  .transform((flag) => flag ?? null);
const epochNumber = z.int().min(0).max(0xffff_ffff);
const epoch = epochNumber.default(0);
const publicKey = hexValue(1, 1024).transform(bytesToHex);
const snpTcbRequirements = z.unknown().transform((json, context) => {
  const list = tryRead(() => readSnpTcbRequirements(json));
  if (!(list instanceof FormatError)) return list;
  context.addIssue({ code: 'custom', message: list.message });
  return z.NEVER;
});

const platformRules = {
  /** The only platforms that a machine may be on; absent: any, or GCP alone beside `gcpProjects`. */
  platforms: platformList.optional().transform((list) => list ?? null),
  /** The only Google Cloud projects that a machine on GCP may be in; absent: any. */
  gcpProjects: gcpProjectList.optional().transform((list) => list ?? null),
};
const projectsNeedGcp = z.refine<PlatformRules>((rules) => !hasProjectsWithoutGcp(rules), {
  path: ['platforms'],
  message: 'must have gcp-tdx, since the entry has gcpProjects',
});

/** Enforced names travel in each decision of a policy service, which may have 64 KiB. */
const MAX_ENFORCED_BYTES = 16_384;

const app = z
  .strictObject({
    composeHashes: hexList,
    devices: z.array(device).max(65_536).default([]),
    allowAnyDevice,
    ...platformRules,
    currentAppEpoch: epoch,
    /** The root that this application stays on; absent: the current one. */
    rootEpoch: epochNumber.optional(),
    /** The last app epoch whose keys have leaked, and the versions that could have them. Those get nothing again. */
    leak: z
      .strictObject({
        appEpoch: epochNumber,
        composeHashes: z.array(hexValue(32, 32).transform(bytesToHex)).max(65_536),
      })
      .optional(),
    /** OS images that this application may run on, besides those allowed for everybody. */
    osImages: hexList,
    /** Hashes of launch tickets, of which a machine must present one; absent: none is needed. */
    launchTickets: z.array(hex).max(65_536).nullable().default(null),
    /** GPUs that a machine must have measured before it asks for keys; 0 for none. */
    minimumGpus: z.number().int().min(0).max(64).default(0),
    /** Lowest versions of every one of them; absent: any. */
    minimumGpuDriver: z.string().regex(DRIVER_VERSION.form, 'must be like 550.90.07').nullable().default(null),
    minimumGpuVbios: z.string().regex(VBIOS_VERSION.form, 'must be like 96.00.9F.00.01').nullable().default(null),
    /** A key that left the machine, such as that of an RA-TLS certificate, then gets nothing. */
    requireSessionBinding: z.boolean().nullable().default(null),
    /** Evidence of the running application then gets keys without a proof, also for a visitor who has ordered it. */
    insecureKeysWithoutProof: z
      .boolean()
      .optional()
      .transform((flag) => flag || null),
    identityNames: identityNames.default([]),
    /** The only audiences that its tokens may have; absent: any. */
    tokenAudiences: tokenAudiences.optional().transform((list) => list ?? null),
    /** The only key names this application has; absent: any well-formed name. */
    declaredKeys: z.array(z.string()).max(65_536).nullable().default(null),
    /** Agents get those names with their keys, and refuse others. */
    enforceDeclaredKeys: z
      .boolean()
      .optional()
      .transform((flag) => flag || null),
  })
  .check(projectsNeedGcp);
const kms = z
  .strictObject({
    mrAggregated: sharedHexList,
    devices: orNoHash(device),
    allowAnyDevice,
    ...platformRules,
  })
  .check(projectsNeedGcp);
const general = z
  .strictObject({
    gatewayAppId: z.string().default(''),
    kmsContractAddr: z.string().default(''),
    chainId: z.number().int().min(0).default(0),
    appImplementation: z.string().default(''),
    osImages: sharedHexList,
    allowedTcbStatuses: z.array(z.string()).default(['UpToDate']),
    allowedAdvisoryIds: z.array(z.string()).default([]),
    sevSnpTcbRequirements: snpTcbRequirements.nullable().default(null),
    rootEpochs: z
      .array(z.strictObject({ caPubkey: publicKey, k256Pubkey: publicKey }))
      .max(1024)
      .default([]),
    currentRootEpoch: epoch,
    /** The roots up to this one have leaked, so nobody may seal a secret to them. */
    leakedRootEpoch: epochNumber.optional(),
    /** Versions that had keys of a leaked root. They get nothing again, in any application. */
    leakedComposeHashes: z.array(hexValue(32, 32).transform(bytesToHex)).max(65_536).default([]),
  })
  .refine(({ rootEpochs, currentRootEpoch }) => currentRootEpoch === 0 || currentRootEpoch < rootEpochs.length, {
    path: ['currentRootEpoch'],
    message: 'must be the index of an entry of rootEpochs',
  });

export type GeneralRules = z.infer<typeof general>;
export type KmsRules = z.infer<typeof kms>;
export type AppRules = z.infer<typeof app>;

export const APP_DEFAULTS: AppRules = app.parse({});
const KMS_DEFAULTS: KmsRules = kms.parse({});
const GENERAL_DEFAULTS: GeneralRules = general.parse({});

export type PolicyParts = {
  /** Rules for every application and KMS. */
  readonly general: GeneralRules | null;
  readonly kms: KmsRules | null;
  /** By application id, lower-case hex. A malformed entry is a text that describes the problem. */
  readonly apps: ReadonlyMap<string, AppRules | string> | null;
};

const NOTHING: PolicyParts = { general: null, kms: null, apps: null };
const lastEntries = new EntryMemory<AppRules>();

/**
 * The auth-simple format (notes/kms.md section 16.3) with `osImages`, `launchTickets`, `minimumGpu…` and `declaredKeys` of
 * an application added. Unknown keys are errors, not ignored: a mistyped `launchTickets` would waive the ticket. An application's entry
 * is accepted or refused as a whole, and does not affect others.
 *
 * `null` is a mistake, since a generator writes it for a value that it lacks. An absent `allowAnyDevice` is false, as in upstream
 * dstack 0.6, so removing the last device opens nothing. An entry that this leaves without any device is a mistake too.
 */
export const POLICY_FORMAT: Format<PolicyParts> = {
  name: 'policy file',
  nothing: NOTHING,
  understand: (json, conflicts = []) => understand(json, conflicts, lastEntries),
  *lines({ general: generalRules, kms: kmsRules, apps }) {
    yield* linesOf('', generalRules ?? {}, GENERAL_DEFAULTS);
    yield* linesOf('kms.', kmsRules ?? {}, KMS_DEFAULTS);
    for (const [id, entry] of apps ?? []) {
      yield `apps.${id}`;
      if (typeof entry !== 'string') yield* linesOfApp(`apps.${id}.`, entry);
    }
  },
  withoutShared: withoutSharedEntries,
};

export function* linesOfApp(prefix: string, { leak, ...rest }: AppRules): Iterable<string> {
  if (leak !== undefined) yield* linesOf(`${prefix}leak.`, leak, { composeHashes: [] });
  yield* linesOf(prefix, rest, APP_DEFAULTS);
}

/** Reads an excerpt of a policy, and goes on remembering the entries of the whole. */
export const partsOfExcerpt = (json: unknown): PolicyParts => understand(json, [], new EntryMemory()).parts;

type Conflicts = NonNullable<Parameters<Format<PolicyParts>['understand']>[1]>;

function understand(
  json: unknown,
  conflicts: Conflicts,
  memory: EntryMemory<AppRules>,
): ReturnType<Format<PolicyParts>['understand']> {
  if (!isJsonObject(json)) return { parts: NOTHING, problems: ['must be an object'] };
  const { kms: kmsJson = {}, apps: appsJson = {}, revision, basedOn, lineage, ...generalJson } = json;
  const misnumbered = revisionProblems({ revision, basedOn, lineage }, conflicts);
  if (misnumbered.length > 0) return { parts: NOTHING, problems: misnumbered };
  const [generalRules, kmsRules] = [general.safeParse(generalJson), kms.safeParse(kmsJson)];
  const ofApps = conflicts.filter(({ path }) => path[0] === 'apps' && path.length > 1);
  const ofParts = conflicts.filter((key) => !ofApps.includes(key));
  const ambiguous = new Set(ofParts.map(({ path: [top] }) => (top === 'apps' || top === 'kms' ? top : 'general')));
  const apps = isJsonObject(appsJson) && !ambiguous.has('apps') ? appEntries(appsJson, memory) : null;
  for (const key of ofApps) apps?.set(plainHex(String(key.path[1])), duplicateProblem(key));
  const silent: string[] = [];
  const noteSilence = (path: string, rules: DeviceRules, listed: readonly string[]): void => {
    if (listed.length > 0 && isSilentAboutDevices(rules))
      silent.push(`${path}.allowAnyDevice: must be true or false where no device is listed`);
  };
  const generalNulls = generalRules.success ? nullsIn('', generalJson) : [];
  const roots = Math.max(1, generalRules.data?.rootEpochs.length ?? Infinity);
  const written = isJsonObject(appsJson) ? appsJson : {};
  for (const name of Object.keys(written)) {
    const [id, entry] = [plainHex(name), written[name]];
    const rules = apps?.get(id);
    if (typeof rules === 'object') {
      noteSilence(`apps.${id}`, rules, rules.composeHashes);
      if ((rules.rootEpoch ?? 0) >= roots)
        apps?.set(id, `apps.${name}.rootEpoch: must be the index of an entry of rootEpochs`);
      const nulls = nullsIn(`apps.${name}.`, entry);
      if (nulls.length > 0) apps?.set(id, nulls.join('; '));
    }
    if (apps !== null && typeof apps.get(id) === 'string') {
      noteMalformedEntry(apps, id, entry);
      noteUnreadableStay(apps, entry);
    }
  }
  const shared = ambiguous.has('general') || generalNulls.length > 0 ? null : (generalRules.data ?? null);
  const parts: PolicyParts = {
    general: shared,
    kms: ambiguous.has('kms') ? null : (kmsRules.data ?? null),
    apps,
  };
  if (parts.kms !== null) noteSilence('kms', parts.kms, parts.kms.mrAggregated);
  return {
    parts,
    problems: [
      ...ofParts.map(duplicateProblem),
      ...problemsOf(generalRules.error, ''),
      ...generalNulls,
      ...problemsOf(kmsRules.error, 'kms'),
      ...(isJsonObject(appsJson) ? [] : ['apps: must be an object']),
      ...problemsIn(parts),
      ...silent,
    ],
    get warnings() {
      return [...warningsAbout(parts)];
    },
  };
}

function appEntries(
  json: Readonly<Record<string, unknown>>,
  memory: EntryMemory<AppRules>,
): Map<string, AppRules | string> {
  const [entries, remembered] = [new Map<string, AppRules | string>(), memory.next()];
  for (const name of Object.keys(json)) {
    const [id, value] = [plainHex(name), json[name]];
    if (entries.has(id)) entries.set(id, `apps.${name}: must not be there twice`);
    else if (!/^[0-9a-f]{40}$/.test(id)) entries.set(id, `apps.${name}: must be named by 20 bytes of hex`);
    else
      entries.set(
        id,
        remembered(id, value, () => appEntry(name, value)),
      );
  }
  return entries;
}

/** The rules depend on nothing but the value. */
function appEntry(name: string, value: unknown): AppRules | string {
  const result = app.safeParse(value);
  if (!result.success) return problemsOf(result.error, `apps.${name}`).join('; ');
  const { leak, currentAppEpoch, declaredKeys, enforceDeclaredKeys } = result.data;
  if (enforceDeclaredKeys && Buffer.byteLength(JSON.stringify(declaredKeys)) > MAX_ENFORCED_BYTES)
    return `apps.${name}.enforceDeclaredKeys: declaredKeys must have at most ${MAX_ENFORCED_BYTES} bytes as JSON`;
  const servesLeaked = leak !== undefined && currentAppEpoch <= leak.appEpoch;
  return servesLeaked ? `apps.${name}.currentAppEpoch: must be later than leak.appEpoch` : result.data;
}

/** The known fields that the description of a malformed entry is about; `entry` if none, as after a misspelt name. */
export function malformedFields(description: string): readonly string[] {
  const fields = Object.keys(app.shape).filter((field) =>
    new RegExp(`(^|; )apps\\.\\w+\\.${field}[.:]`).test(description),
  );
  return fields.length > 0 ? fields : ['entry'];
}

const hashProblemsOf = perObject(({ composeHashes, devices, osImages, launchTickets }: AppRules) =>
  hashProblems('', { composeHashes, devices, osImages, launchTickets }),
);

function* problemsIn(parts: PolicyParts): Iterable<string> {
  if (parts.apps !== null) yield* contestedNameProblems(parts.apps);
  yield* statusProblems(parts.general?.allowedTcbStatuses ?? []);
  yield* hashProblems('', { osImages: parts.general?.osImages });
  yield* hashProblems('kms.', { mrAggregated: parts.kms?.mrAggregated, devices: parts.kms?.devices });
  const leaked = new Set(parts.general?.leakedComposeHashes);
  for (const [id, entry] of parts.apps ?? []) {
    if (typeof entry === 'string') {
      yield entry;
      continue;
    }
    const { composeHashes, currentAppEpoch } = entry;
    for (const problem of hashProblemsOf(entry)) yield `apps.${id}.${problem}`;
    if (currentAppEpoch > 0 && parts.general?.rootEpochs.length === 0)
      yield `apps.${id}.currentAppEpoch: needs the root keys of the KMS in rootEpochs`;
    for (const hash of composeHashes.filter((each) => leaked.has(each) || entry.leak?.composeHashes.includes(each)))
      yield `apps.${id}.composeHashes: ${hash} had keys that leaked, and gets nothing`;
  }
}

function* warningsAbout(parts: PolicyParts): Iterable<string> {
  if (parts.kms !== null && parts.kms.mrAggregated.length > 0) yield* deviceWarnings('kms', parts.kms);
  if (parts.kms !== null) yield* platformWarnings('kms', parts.kms);
  for (const [id, entry] of parts.apps ?? []) {
    if (typeof entry === 'string') continue;
    if (entry.composeHashes.length > 0) yield* deviceWarnings(`apps.${id}`, entry);
    yield* platformWarnings(`apps.${id}`, entry);
    if (entry.minimumGpus > 0 || (entry.minimumGpuDriver ?? entry.minimumGpuVbios) !== null)
      yield `apps.${id}: its GPU rules deny every boot of a stock OS image, which measures GPUs only after it has its keys; use requirements.gpu_policy in the compose file instead`;
    if (entry.enforceDeclaredKeys && entry.declaredKeys === null)
      yield `apps.${id}: enforceDeclaredKeys has no effect without declaredKeys`;
  }
}
