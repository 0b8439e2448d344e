import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { onTestFinished } from 'vitest';
import { createWorkspace, type Workspace } from '../development-kms.js';
import { sparePort } from '../spare-port.js';
import { TlsClient } from '../tls-client.js';
import { type RunningService, type ServiceOptions, startService } from './service.js';

export interface RunningKms extends RunningService {
  readonly workspace: Workspace;
  readonly configFile: string;
  readonly port: number;
  /** Client without a certificate. */
  readonly client: TlsClient;
}

/** Starts a KMS process on the development platform. It has made its own root keys, and serves. */
export async function startKms(
  options: ServiceOptions = {},
  authApi: Readonly<Record<string, unknown>> = { type: 'dev' },
  more: Readonly<Record<string, unknown>> = {},
): Promise<RunningKms> {
  const workspace = createWorkspace();
  const configFile = join(workspace.directory, 'kms.json');
  const port = await sparePort();
  const core = {
    ...workspace.core,
    auth_api: { ...(workspace.core['auth_api'] as object), ...authApi },
    enforce_self_authorization: false,
    onboard: { auto_bootstrap_domain: 'localhost' },
    ...more,
  };
  writeFileSync(configFile, JSON.stringify({ rpc: { address: '127.0.0.1', port }, core }));
  const service = startService(['kms', '-c', configFile], options);
  const client = new TlsClient(port);
  onTestFinished(() => client.close());
  const answers = (): Promise<boolean> =>
    client.get('/health').then(
      ({ status }) => status === 200,
      () => false,
    );
  while (!(await answers())) {
    if (service.child.exitCode !== null) throw new Error(`the KMS ended: ${service.log()}`);
    await delay(50);
  }
  return { ...service, workspace, configFile, port, client };
}
