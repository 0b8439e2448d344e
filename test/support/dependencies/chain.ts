// A policy on a chain. Its three providers are names of one anvil.
import { json } from 'node:stream/consumers';
import { chainGovernance } from '../kms/rotation.ts';
import { Link } from './link.ts';
import type { Names } from './name-servers.ts';
import { APP, origin } from './origin.ts';
import { httpsService } from './services.ts';
import type { Site } from './site.ts';

/** @returns the links to the providers, and the settings of `core` for a KMS that asks them */
export async function chainBehindNames(site: Site, names: Names) {
  const replica = await origin();
  const owner = await chainGovernance(replica.workspace.policyFile, APP, (stop) => site.cleanups.push(stop));
  await owner.register(await replica.newest());
  const { chain } = owner.authApi as { chain: { rpc_urls: [string] } };
  const port = await httpsService(site, (request, response) => {
    const forward = async (): Promise<void> => {
      const sent = { method: 'POST', headers: { 'content-type': 'application/json' } };
      const answer = await fetch(chain.rpc_urls[0], { ...sent, body: JSON.stringify(await json(request)) });
      response.end(await answer.text());
    };
    forward().catch(() => response.destroy());
  });
  const providers: Link[] = [];
  for (const name of ['rpc1.test', 'rpc2.test', 'rpc3.test']) providers.push(await Link.start(site, names, name, port));
  const urls = providers.map(({ host }) => `https://${host}`);
  // One server with one certificate stands for all three.
  const auth_api = { type: 'chain', insecure_allow_public_cas: true, chain: { ...chain, rpc_urls: urls } };
  return { providers, config: { auth_api } };
}
