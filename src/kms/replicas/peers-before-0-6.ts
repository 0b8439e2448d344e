// Only for peers that run dstack-node 0.4 or 0.5, whose settings digest lacks the settings that dstack-node 0.6 added.

/** Such a peer behaves as if it had these values. They are compared, because a caller can choose the laxest replica. */
export const SETTINGS_BEFORE_0_6: ReadonlyMap<string, string> = new Map([
  ['core.gcp_tdx_key_release', 'true'],
  ['core.gcp_projects', ''],
]);
