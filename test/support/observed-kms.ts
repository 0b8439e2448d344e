import { rmSync, writeFileSync } from 'node:fs';
import { onTestFinished } from 'vitest';
import { createWorkspace, IMAGE, testApp, type Workspace } from './development-kms.ts';

export const LISTED = testApp('listed');

/** Files of a KMS named localhost that bootstraps itself, and whose policy allows `LISTED`. */
export function observedWorkspace(): Workspace {
  const workspace = createWorkspace();
  onTestFinished(() => rmSync(workspace.directory, { recursive: true, force: true }));
  const apps = {
    [LISTED.appId.toString('hex')]: { composeHashes: [LISTED.composeHash.toString('hex')], allowAnyDevice: true },
  };
  writeFileSync(workspace.policyFile, JSON.stringify({ osImages: [IMAGE.toString('hex')], apps }));
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  return { ...workspace, core: { ...workspace.core, insecure_skip_self_authorization: true, onboard } };
}
