// A lean KMS as the guides deploy it: with an agent's evidence, a policy service, a PCCS and holders of backups.
import { closeSync, cpSync, mkdtempSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { parse } from 'smol-toml';
import { bringUp, type RunningSystem, writePolicy } from '../src/cli/dev/bring-up.ts';
import type { DstackProcess } from '../src/cli/dev/child.ts';
import { sparePort } from '../src/cli/dev/free-port.ts';
import { tlsClient, unixClient } from '../src/cli/dev/http.ts';
import { answered, ok, opened } from '../src/cli/dev/responses.ts';
import { createWorkspace } from '../src/cli/dev/workspace.ts';
import { mergeDocuments } from '../src/lib/config/merge.ts';
import { startPccs } from './pccs.ts';
import { appContext } from './rpc/loads.ts';
import { CHECKOUT, type Kms, type Servers } from './rpc/servers.ts';

export interface LeanSite extends Pick<RunningSystem, 'system' | 'stop'> {
  /** The host and port of the policy service. */
  readonly policyAddress: string;
  /**
   * @param folder has an installed lean KMS
   * @param policyAddress where the KMS asks its policy, if not at the service itself
   */
  startKms(folder: string, env?: NodeJS.ProcessEnv, policyAddress?: string): Promise<Kms & DstackProcess>;
}

/** A development system supplies the root keys, the clients and the agent. */
export async function leanSite(directory: string, servers: Servers): Promise<LeanSite> {
  const ports = { kms: await sparePort(), agent: await sparePort(), policy: await sparePort() };
  const workspace = createWorkspace(join(directory, 'site'), ports, Date.now() / 1000);
  const { paths, seed } = workspace;
  const log = openSync(join(workspace.directory, 'log'), 'w');
  const running = await bringUp(workspace, () => undefined, log).finally(() => closeSync(log));
  const { system, processes } = running;
  await processes.find(({ name }) => name === 'KMS')?.stop();
  const info = ok(await unixClient(paths.agentSocket).post('/Info', {})).json();
  await writePolicy(workspace, { mrAggregated: String(info['mr_aggregated']), osImageHash: system.osImage }, system);
  const listen = `127.0.0.1:${ports.policy}`;
  const policy = servers.dstack(CHECKOUT, ['policy', 'serve', '--policy', paths.policy, '--listen', listen]);
  await opened(policy, { host: '127.0.0.1', port: ports.policy });

  const holder = async (name: string) => ({ name, recipient: await identityToRecipient(await generateIdentity()) });
  const development = readFileSync(paths.kmsConfig, 'utf8');
  const settings = mergeDocuments(
    parse(development.replaceAll(/^(collateral_file|seed_file|insecure_share_domain) = .*/gm, '')),
    {
      core: {
        evidence: { source: 'agent', agent_address: `unix:${paths.agentSocket}` },
        attestation: { urls: { pccs: (await startPccs(seed)).url } },
        backup: { threshold: 2, holders: [await holder('a'), await holder('b')] },
      },
    },
  );
  return {
    ...running,
    policyAddress: listen,
    async startKms(folder, env, policyAddress = listen) {
      const [own, port] = [mkdtempSync(join(directory, 'kms-')), await sparePort()];
      const [keys, config, url] = [join(own, 'keys'), join(own, 'kms.json'), `https://localhost:${port}`];
      cpSync(paths.keys, keys, { recursive: true });
      const core = { cert_dir: keys, auth_api: { type: 'webhook', webhook: { url: `http://${policyAddress}` } } };
      writeFileSync(config, JSON.stringify(mergeDocuments(settings, { rpc: { port }, core })));
      const kms = servers.program(join(folder, 'bin/dstack'), ['kms', '--config', config], env);
      await opened(kms, { host: '127.0.0.1', port });
      const client = tlsClient(url, system.kmsCa, null);
      await answered(kms, () => client.get('/ready')).finally(() => client.close());
      return { ...kms, url, client: appContext(system) };
    },
  };
}
