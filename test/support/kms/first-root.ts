// A KMS makes no first root under a policy that has applications. These take an operator's order for tests that write their
// policy before the start.
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createKmsApp, type KmsApp } from '../../../src/app/kms/kms.ts';
import { createOnboarding } from '../../../src/app/kms/onboard-mode.ts';
import { createKmsServices, type KmsOverrides } from '../../../src/app/kms/services.ts';
import type { KmsConfig } from '../../../src/kms/config/kms-config.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import type { Workspace } from '../development-kms.ts';
import { post } from './onboard-client.ts';

export function hasApplications({ policyFile }: Workspace): boolean {
  return existsSync(policyFile) && /"apps":\s*\{\s*"/.test(readFileSync(policyFile, 'utf8'));
}

/** Calls Bootstrap before the applications of the policy file are allowed. */
export async function bootstrapFirst(port: number, workspace: Workspace): ReturnType<typeof post> {
  const bootstrap = (): ReturnType<typeof post> => post(port, 'Bootstrap', { domain: 'localhost' });
  if (!hasApplications(workspace)) return bootstrap();
  const { policyFile } = workspace;
  const whole = readFileSync(policyFile, 'utf8');
  const replace = (text: string): void => {
    writeFileSync(`${policyFile}.new`, text);
    renameSync(`${policyFile}.new`, policyFile);
  };
  replace(JSON.stringify({ ...JSON.parse(whole), apps: {} }));
  return bootstrap().finally(() => replace(whole));
}

/** Lets a KMS that would make its root at its start make it now, under a policy that is still empty. */
export async function makeFirstRoot(config: KmsConfig, overrides: KmsOverrides = {}): Promise<void> {
  const { authApi, onboard, expectedRoots, keyringDir, certDir } = config;
  const makesRoot = onboard.enabled && onboard.autoBootstrapDomain !== '' && expectedRoots === null;
  if (!makesRoot || authApi.type === 'dev' || existsSync(join(keyringDir ?? certDir, 'root-k256.key'))) return;
  const folder = mkdtempSync(join(tmpdir(), 'empty-policy-'));
  const path = join(folder, 'policy.json');
  writeFileSync(path, '{}');
  const empty: KmsConfig = {
    ...config,
    enforceSelfAuthorization: false,
    authApi: { type: 'file', path },
  };
  const services = await createKmsServices(empty, { ...overrides, log: SILENT });
  try {
    if ((await services.store.state()) === 'empty')
      await createOnboarding(services).autoBootstrap(onboard.autoBootstrapDomain);
  } finally {
    await services.close();
    rmSync(folder, { recursive: true });
  }
}

/** As `createKmsApp`, with `makeFirstRoot` before the start. */
export function createRootedKms(config: KmsConfig, overrides: KmsOverrides = {}): KmsApp {
  const app = createKmsApp(config, overrides);
  const start = app.start.bind(app);
  return Object.assign(app, { start: () => makeFirstRoot(config, overrides).then(start) });
}
