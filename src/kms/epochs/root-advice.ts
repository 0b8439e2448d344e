// The sentences about roots that contradict what this KMS has served. served-epochs.ts decides when they apply.

export function describeRootRollback(served: number, named: number, hasLeaked: boolean): string {
  const wentBack = `the policy went back from root epoch ${served} to ${named}`;
  if (hasLeaked) return `${wentBack}, which has leaked: put the newest policy back`;
  return `${wentBack}, so this KMS releases nothing: put the newest policy back, since an old copy may lack revocations. Only if you went back on purpose, confirm it with \`dstack kms epochs rollback --root-epoch ${named}\` while the KMS runs. That stops the applications that use the later root, so first read docs/reference/rotation-by-hand.md#going-back-on-purpose`;
}

export function describeRootConflict(epoch: number): string {
  return `another root has been served as epoch ${epoch}, and an epoch never names a second key, so this KMS refuses the root that is now offered for that epoch: register the served root again, in place of that one. To see the served root, run \`dstack kms epochs\` on a replica that still holds it`;
}

export function describeDamagedRoot(epoch: number): string {
  return `epochs/${epoch}/ in the key directory does not hold the root that was served as epoch ${epoch}: copy that folder from another replica, or from a copy of this key directory. If you cannot, keep this directory, since it may have the only copy of a later root and of the audit log, and see docs/guides/disaster-recovery.md`;
}
