// The number of a policy, by which an older copy is told from the newest (spec/policy-revisions.md).
import { hash } from 'node:crypto';
import { z } from 'zod';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';

export interface Revision {
  /** 0 for a policy without numbers. */
  readonly number: number;
  /** Tells two contents under one number apart; 32 bytes, lower-case hex. */
  readonly hash: string;
}

export const NO_REVISION: Revision = { number: 0, hash: '' };
export const MAX_REVISION = 0xffff_ffff;

/** A KMS names the highest revision that it has seen in this header of each request. */
export const SEEN_HEADER = 'dstack-policy-revision';

/** A service that refuses its policy names the last revision that it has served in this member of each response. */
export const REMEMBERED_MEMBER = 'rememberedRevision';

export const revisionNumber = z.int().min(1).max(MAX_REVISION);
export const revisionSchema = z.object({ number: revisionNumber, hash: z.string().regex(/^[0-9a-f]{64}$/) });

export const writeRevision = ({ number, hash: content }: Revision): string => `${number}:${content}`;

/** null for any other text. */
export function readRevision(text: unknown): Revision | null {
  const [, number, content] = /^(\d{1,10}):(\w{64})$/.exec(typeof text === 'string' ? text : '') ?? [];
  return revisionSchema.safeParse({ number: Number(number), hash: content }).data ?? null;
}

/** null unless this response names the revision that its service misses. */
export function rememberedIn(json: unknown): Revision | null {
  const member = isJsonObject(json) ? json[REMEMBERED_MEMBER] : undefined;
  return member === undefined ? null : (revisionSchema.safeParse(member).data ?? null);
}

/** The revision of a policy file. One whose number is malformed has none. */
export function revisionOf(json: unknown): Revision {
  const number = isJsonObject(json) ? revisionNumber.safeParse(json['revision']).data : undefined;
  return number === undefined ? NO_REVISION : { number, hash: contentHash(json) };
}

/** Unlike the policy digest, this does not depend on the fields that a release knows. */
export function contentHash(json: unknown): string {
  const content = isJsonObject(json) ? { ...json, revision: undefined, basedOn: undefined, lineage: undefined } : json;
  return hash('sha256', JSON.stringify(withSortedKeys(content)));
}

/** A copy, since a replacer would make `JSON.stringify` several times slower. */
function withSortedKeys(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (!isJsonObject(value)) return (value as readonly unknown[]).map(withSortedKeys);
  const sorted: Record<string, unknown> = {};
  for (const key of Object.keys(value).sort())
    // An assignment to that name would set the prototype.
    if (key === '__proto__')
      Object.defineProperty(sorted, key, { value: withSortedKeys(value[key]), enumerable: true });
    else sorted[key] = withSortedKeys(value[key]);
  return sorted;
}

/** True if `offered` is lower than `seen`, or is other content under its number. */
export function goesBack(seen: Revision, offered: Revision): boolean {
  return offered.number < seen.number || (offered.number === seen.number && offered.hash !== seen.hash);
}

/** Says how a policy lacks the revision that was seen. @returns a sentence without its subject */
export function lackOf(seen: Revision, offered: Revision): string {
  if (offered.number === seen.number) return `has other content under revision ${seen.number} than was in force`;
  if (offered.number > seen.number)
    return `has revision ${offered.number}, which does not descend from the revision ${seen.number} that was in force`;
  const own = offered.number === 0 ? 'no revision' : `revision ${offered.number}`;
  return `has ${own}, but revision ${seen.number} was in force`;
}

/** Ends the message of whoever has refused a policy that lacks the revision `lost`. */
export function withLostRevision(text: string, lost: Revision): string {
  if (lost.number < MAX_REVISION) return diagnosed(text, 'POLICY_LACKS_REVISION', { revision: lost.number });
  return diagnosed(`${text}. No revision can follow that one`, 'POLICY_LACKS_HIGHEST_REVISION', {
    revision: writeRevision(lost),
  });
}
