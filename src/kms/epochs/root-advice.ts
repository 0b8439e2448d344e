// The sentences about roots that contradict what this KMS has served. served-epochs.ts decides when they apply.

export function describeRootRollback(served: number, named: number, hasLeaked: boolean): string {
  const wentBack = `the policy went back from root epoch ${served} to ${named}`;
  if (hasLeaked) return `${wentBack}, which has leaked: put the newest policy back`;
  return `${wentBack}: undo that, or confirm it with \`dstack kms epochs rollback --root-epoch ${named}\` while the KMS runs. Until then, this KMS releases nothing`;
}

export function describeRootConflict(epoch: number): string {
  return `another root has been served as epoch ${epoch}, and an epoch never names a second key, so this KMS accepts only the served root for that epoch: register the served root again`;
}

export function describeDamagedRoot(epoch: number): string {
  return `epochs/${epoch}/ in the key directory does not hold the root that was served as epoch ${epoch}: copy that folder from another replica, or replace this KMS with an empty one that joins the others`;
}
