import type { Services } from '../extends.ts';
import { shortened, type Table } from '../tree.ts';

/** What the warnings are about. */
export interface Application {
  readonly document: Table;
  readonly services: Services;
  /** Those that Compose takes from its environment. */
  readonly variables: readonly string[];
  /** `allowed_envs`: what anybody can seal. */
  readonly allowed: ReadonlySet<string>;
  /** The same as it is written, with rules for values. */
  readonly entries: readonly string[];
  /** The scripts that run before Compose, as one text. What they mention, they may have made. */
  readonly script: string;
  /** These are the same scripts, each with its key in `app-compose.json`. */
  readonly scripts: readonly (readonly [key: string, text: string])[];
  readonly keyProvider: string;
  readonly isPublic: boolean;
}

/** At this place, the host or another party can certainly choose code that the compose hash does not fix. */
export interface UnmeasuredCode {
  /** Such as `services.web.image`. */
  readonly place: string;
  /** Tells this finding from others at that place. Users' files store it in `insecure_unmeasured`, so it must not change. */
  readonly subject?: string;
  readonly cause: string;
  readonly lacksDigest?: true;
}

/** A text is a warning. Where it is about unmeasured code, each such place follows or precedes it. */
export type Finding = string | UnmeasuredCode;

/** "a, b and 7 more". */
export function listed(items: Iterable<string>, limit = 8): string {
  const all = [...new Set(items)];
  const shown = all.slice(0, limit).map(shortened).join(', ');
  return all.length > limit ? `${shown} and ${all.length - limit} more` : shown;
}

/** Collects what is said about several things, so that it is said once. */
export class Groups extends Map<string, Set<string>> {
  add(key: string, member: string): void {
    const members = this.get(key) ?? new Set();
    this.set(key, members.add(member));
  }
}
