import { z } from 'zod';
import { DRIVER_VERSION, VBIOS_VERSION } from '../../attestation/gpu/versions.js';
import { sha256 } from '../../crypto/sha256.js';
import { hex as bytesToHex } from '../../encoding/hex.js';
import { isJsonObject } from '../../encoding/json-fields.js';
import { problemsOf } from './json-problems.js';
import type { Format } from './watched-json-file.js';

const plainHex = (text: string): string => text.toLowerCase().replace(/^0x/, '');
/** Hex with or without 0x in either case, compared without and in lower case. */
const hex = z
  .string()
  .regex(/^(0x)?[0-9a-f]*$/i, 'must be hex')
  .transform(plainHex);
const hexList = z.array(hex).max(65_536).default([]);
/**
 * Lists written for the existing KMS name SEV-SNP machines by the whole chip id, 64 bytes, and not by its hash
 * (spec/kms.md section 11.2).
 */
const device = hex.transform((id) => (id.length === 128 ? bytesToHex(sha256(Buffer.from(id, 'hex'))) : id));

/**
 * Replaces a malformed hash in a shared list. It matches nothing, and it keeps a list of devices from becoming empty,
 * which would allow any device.
 */
const NO_HASH = 'malformed';
const orNoHash = (element: z.ZodType<string>) =>
  z
    .array(element.or(z.unknown().transform(() => NO_HASH)))
    .max(65_536)
    .default([]);
const sharedHexList = orNoHash(hex);

const app = z.strictObject({
  composeHashes: hexList,
  devices: z.array(device).max(65_536).default([]),
  allowAnyDevice: z.boolean().default(false),
  /** OS images that this application may run on, besides those allowed for everybody. */
  osImages: hexList,
  /** Hashes of launch tickets, of which a machine must present one; absent: none is needed. */
  launchTickets: z.array(hex).max(65_536).nullable().default(null),
  /** GPUs that a machine must have measured before it asks for keys; 0 for none. */
  minimumGpus: z.number().int().min(0).max(64).default(0),
  /** Lowest versions of every one of them; absent: any. */
  minimumGpuDriver: z.string().regex(DRIVER_VERSION.form, 'must be like 550.90.07').nullable().default(null),
  minimumGpuVbios: z.string().regex(VBIOS_VERSION.form, 'must be like 96.00.9F.00.01').nullable().default(null),
  /** The only key names this application has; absent: any well-formed name. */
  declaredKeys: z.array(z.string()).max(65_536).nullable().default(null),
});
const kms = z.strictObject({
  mrAggregated: sharedHexList,
  devices: orNoHash(device),
  allowAnyDevice: z.boolean().default(false),
});
const general = z.strictObject({
  gatewayAppId: z.string().default(''),
  kmsContractAddr: z.string().default(''),
  chainId: z.number().int().min(0).default(0),
  appImplementation: z.string().default(''),
  osImages: sharedHexList,
  allowedTcbStatuses: z.array(z.string()).default(['UpToDate']),
  allowedAdvisoryIds: z.array(z.string()).default([]),
});

export type GeneralRules = z.infer<typeof general>;
export type KmsRules = z.infer<typeof kms>;
export type AppRules = z.infer<typeof app>;

export type PolicyParts = {
  /** Rules for every application and KMS. */
  readonly general: GeneralRules | null;
  readonly kms: KmsRules | null;
  /** By application id, lower-case hex. A malformed entry is a text that describes the mistake. */
  readonly apps: ReadonlyMap<string, AppRules | string> | null;
};

const NOTHING: PolicyParts = { general: null, kms: null, apps: null };

/**
 * The auth-simple format (spec/kms.md section 16.3) with `osImages`, `launchTickets`, `minimumGpu…` and `declaredKeys` of
 * an application added. Unknown keys are errors, not ignored: a mistyped `devices` would allow any. An application's entry
 * is accepted or refused as a whole, and does not affect others.
 */
export const POLICY_FORMAT: Format<PolicyParts> = {
  name: 'policy file',
  nothing: NOTHING,
  understand(json) {
    if (!isJsonObject(json)) return { parts: NOTHING, problems: ['must be an object'] };
    const { kms: kmsJson = {}, apps: appsJson = {}, ...generalJson } = json;
    const [generalRules, kmsRules] = [general.safeParse(generalJson), kms.safeParse(kmsJson)];
    const apps = isJsonObject(appsJson) ? appEntries(appsJson) : null;
    return {
      parts: { general: generalRules.data ?? null, kms: kmsRules.data ?? null, apps },
      problems: [
        ...problemsOf(generalRules.error, ''),
        ...noHashes(generalRules.data?.osImages, 'osImages'),
        ...problemsOf(kmsRules.error, 'kms'),
        ...noHashes(kmsRules.data?.mrAggregated, 'kms.mrAggregated'),
        ...noHashes(kmsRules.data?.devices, 'kms.devices'),
        ...(apps === null
          ? ['apps: must be an object']
          : [...apps.values()].filter((entry) => typeof entry === 'string')),
      ],
    };
  },
  *lines({ general: generalRules, kms: kmsRules, apps }) {
    yield* linesOf('', generalRules ?? {});
    yield* linesOf('kms.', kmsRules ?? {});
    for (const [id, entry] of apps ?? []) {
      yield `apps.${id}`;
      if (typeof entry === 'string') continue;
      if (entry.declaredKeys !== null) yield `apps.${id}.declaredKeys`;
      if (entry.launchTickets !== null) yield `apps.${id}.launchTickets`;
      yield* linesOf(`apps.${id}.`, entry);
    }
  },
};

function appEntries(json: Readonly<Record<string, unknown>>): Map<string, AppRules | string> {
  const entries = new Map<string, AppRules | string>();
  for (const [name, value] of Object.entries(json)) {
    const id = plainHex(name);
    entries.set(id, entries.has(id) ? `apps.${name}: must not be there twice` : appEntry(name, id, value));
  }
  return entries;
}

function appEntry(name: string, id: string, value: unknown): AppRules | string {
  if (!/^[0-9a-f]{40}$/.test(id)) return `apps.${name}: must be named by 20 bytes of hex`;
  const result = app.safeParse(value);
  return result.success ? result.data : problemsOf(result.error, `apps.${name}`).join('; ');
}

function noHashes(list: readonly string[] | undefined, path: string): readonly string[] {
  return (list ?? []).flatMap((entry, index) => (entry === NO_HASH ? [`${path}.${index}: must be hex`] : []));
}

/** Yields one line for each list element and for each other value that is set. */
function* linesOf(prefix: string, rules: object): Iterable<string> {
  for (const [key, value] of Object.entries(rules) as [string, unknown][]) {
    if (Array.isArray(value)) for (const element of value) yield `${prefix}${key} ${String(element)}`;
    else if (value !== null && value !== '' && value !== false && value !== 0) yield `${prefix}${key} ${String(value)}`;
  }
}
