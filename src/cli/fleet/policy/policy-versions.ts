import type { PolicyParts } from '../../../kms/policy/file/policy-format.ts';

/** One version of an application, as a policy allows it. */
export interface AllowedVersion {
  readonly appId: string;
  /** The compose hash. */
  readonly hash: string;
}

/** Lists every version that the policy allows. An entry that cannot be read allows none. */
export function versionsIn({ apps }: PolicyParts): AllowedVersion[] {
  return [...(apps ?? [])].flatMap(([appId, entry]) =>
    typeof entry === 'string' ? [] : entry.composeHashes.map((hash) => ({ appId, hash })),
  );
}
