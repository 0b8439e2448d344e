import { BlockList } from 'node:net';
import { z } from 'zod';
import { readEnum } from '../../lib/encoding/enum.js';
import type { Subnet } from '../../lib/encoding/subnet.js';
import { ConfigError } from '../../lib/errors/config-error.js';
import { readOrThrow } from '../../lib/errors/format-error.js';
import { type Launch, revealingOptions } from './node-options.js';
import type { ProxyProtocolConfig } from './proxy-protocol-config.js';
import { enumValue } from '../../lib/config/values.js';

/** A protection that a configuration lacks (docs/reference/weaknesses.md). */
export interface Weakness {
  readonly id: string;
  /** The cause, and what it allows. */
  readonly says: string;
  /** The setting that removes it. */
  readonly remedy: string;
  /** The configuration names it under `accept`. */
  readonly accepted: boolean;
}

export interface Profile {
  /** The service does not start with a weakness that is not accepted. */
  readonly isStrict: boolean;
  /** Missing for the first. A measured configuration cannot be edited, so a released edition never refuses more. */
  readonly edition?: 2 | 3 | 4;
  readonly accepted: readonly string[];
}

interface Entry<Subject> {
  readonly applies: (subject: Subject, launch: Launch) => boolean;
  readonly says: string;
  readonly remedy: string;
  /** The first edition of the strict profile under which it stops a start; missing for the first. */
  readonly edition?: 2 | 3 | 4;
}

/** The weaknesses that a service can have, by id. */
export type Catalogue<Subject> = Readonly<Record<string, Entry<Subject>>>;

export const NODE_DEBUGGING: Entry<unknown> = {
  edition: 2,
  applies: (_, launch) => revealingOptions(launch) !== null,
  says: 'Node was started with an option that shows the secrets of this process to others',
  remedy:
    "take --inspect, --heapsnapshot-*, --heap-prof, --report-* and --tls-keylog out of NODE_OPTIONS and Node's arguments",
};

export const acceptsOutdated = (statuses: readonly string[]): boolean =>
  statuses.some((status) => status.startsWith('OutOfDate'));

/** Keys that the KMS has under `core` and the agent under `default.core`. */
export const profileKeys = {
  /**
   * With `strict-4`, or [another edition](docs/reference/weaknesses.md#editions) of the strict profile, the service
   * refuses to start with a [weakness](docs/reference/weaknesses.md) whose id is not in `accept`.
   */
  profile: enumValue(['default', 'strict', 'strict-2', 'strict-3', 'strict-4']).default('default'),
  /** The ids of the weaknesses that you accept. */
  accept: z.array(z.string().max(64)).max(64).default([]),
};

export function profileOf(raw: { readonly profile: string; readonly accept: readonly string[] }): Profile {
  if (raw.profile === 'strict-4') return { isStrict: true, edition: 4, accepted: raw.accept };
  if (raw.profile === 'strict-3') return { isStrict: true, edition: 3, accepted: raw.accept };
  if (raw.profile === 'strict-2') return { isStrict: true, edition: 2, accepted: raw.accept };
  return { isStrict: raw.profile === 'strict', accepted: raw.accept };
}

export function weaknessesOf<Subject>(
  catalogue: Catalogue<Subject>,
  subject: Subject,
  profile: Profile,
  launch: Launch,
): Weakness[] {
  return Object.entries(catalogue)
    .filter(([, { applies }]) => applies(subject, launch))
    .map(([id, { says, remedy }]) => ({ id, says, remedy, accepted: profile.accepted.includes(id) }));
}

/** For a protection without a setting of its own: the strict profile has it, unless its absence is accepted. */
export const protects = ({ isStrict, accepted }: Profile, id: string): boolean => isStrict && !accepted.includes(id);

export function weaknessLine({ id, says, remedy, accepted }: Weakness): string {
  return accepted ? `accepted weakness ${id}: ${says}` : `weakness ${id}: ${says}; ${remedy}`;
}

/**
 * @param table where the service has `profile`
 * @throws ConfigError CONFIG_INVALID for a misspelt id, and under the strict profile for a weakness that is not accepted
 */
export function assertAccepted(
  catalogue: Catalogue<never>,
  weaknesses: readonly Weakness[],
  { isStrict, edition, accepted: ids }: Profile,
  table: string,
): void {
  for (const [at, id] of ids.entries())
    readOrThrow(
      () => readEnum(id, Object.keys(catalogue)),
      (reason) => new ConfigError('CONFIG_INVALID', `${table}.accept.${at}: ${reason}`),
    );
  const open = weaknesses.filter(({ id, accepted }) => !accepted && (catalogue[id]?.edition ?? 1) <= (edition ?? 1));
  if (!isStrict || open.length === 0) return;
  const lines = open.map((weakness) => `\n  ${weaknessLine(weakness)}`).join('');
  throw new ConfigError(
    'CONFIG_INVALID',
    `${table}.profile is "strict${edition ? `-${edition}` : ''}": remove each weakness, or list its id in ${table}.accept${lines}`,
  );
}

export const trustsEverybody = (listener: ProxyProtocolConfig | null): boolean =>
  listener?.trustedProxies?.some(isTooWide) === true;

/** No range of real proxies is wider than a private network's /8 or /7. An IPv6 range may cover mapped IPv4 addresses. */
function isTooWide({ address, prefix }: Subnet): boolean {
  if (!address.includes(':')) return prefix < 8;
  const range = new BlockList();
  range.addSubnet(address, prefix, 'ipv6');
  const hasIpv4 = (first: number): boolean => range.check(`::ffff:${first}.0.0.0`, 'ipv6');
  return prefix < 7 || (prefix < 96 + 8 && Array.from({ length: 256 }).some((_, first) => hasIpv4(first)));
}
