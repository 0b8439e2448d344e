import { isDatabaseUrl } from '../../policy-service/database/database-url.ts';
import { RECOVERY_GUIDE } from '../policy-recovery.ts';
import type { CommandResult } from '../command-result.ts';
import { announcedPlace, type PolicyOptions, usage } from './options.ts';
import { edit } from './run-edit.ts';
import { setRevision } from './edit.ts';

/** `dstack policy renumber`. */
export async function renumber(options: PolicyOptions & { readonly after?: number }): Promise<CommandResult> {
  const { after } = options;
  const place = announcedPlace(options);
  if (after === undefined && isDatabaseUrl(place))
    throw usage(
      `a database numbers every edit by itself. After a restore, run \`dstack fleet status\`, which says whether to give --after. Without a fleet, follow ${RECOVERY_GUIDE}`,
    );
  return edit(
    { ...options, policy: place },
    (policy) => {
      setRevision(policy, Math.max(policy.number, after ?? 0) + 1);
      return [
        `The policy has revision ${policy.number}.`,
        ...(after === undefined
          ? []
          : [
              `Each KMS that has seen no revision above ${after} now accepts it. Whatever only a lost revision has revoked is allowed again.`,
            ]),
      ];
    },
    { givenUp: after },
  );
}
