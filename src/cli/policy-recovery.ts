// What commands name when a policy has gone back behind a revision that was in force.

export const renumberCommand = (after: number | string, policy = '<policy>'): string =>
  `dstack policy renumber --after ${after} --policy ${policy}`;

export const RECOVERY_GUIDE = '"If the policy has gone back" in docs/guides/policy-service.md';
export const HIGHEST_GUIDE = '"After the highest revision" in docs/guides/policy-service.md';
