import { setTimeout as delay } from 'node:timers/promises';
import { onTestFinished } from 'vitest';
import { configOf, createWorkspace, type Workspace } from '../development-kms.ts';
import { makeFirstRoot } from '../kms/first-root.ts';
import { Replica, STANDALONE } from '../kms/replica.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { TlsClient } from '../tls-client.ts';
import { type RunningService, type ServiceOptions, startService } from './service.ts';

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
  const port = await sparePort();
  const core = {
    ...STANDALONE,
    auth_api: { ...(workspace.core['auth_api'] as object), ...authApi },
    ...more,
  };
  const configFile = new Replica({ workspace, core, port }).writeConfig('kms.json');
  await makeFirstRoot(configOf(workspace, core));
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
