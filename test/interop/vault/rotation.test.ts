// "When the root changes" of the guide. Vault allows clocks a minute of difference, so it takes a token for that long after `exp`.
import { expect, it } from 'vitest';
import { fileGovernance, newestRoot } from '../../support/kms/rotation.ts';
import { call } from '../../support/running-agent.ts';
import { type Replica, rootCaOf, SOON, TokenServices, urlOf } from '../../support/token-services.ts';
import { startBalancer, startWebServer } from './issuer-hosts.ts';
import { commandWith } from './terminal.ts';
import { Logins, tokenOf, Vault } from './vault.ts';

async function allShow({ replicas }: TokenServices, state: string): Promise<void> {
  for (const replica of replicas) {
    // An idle replica reads the policy when it is probed.
    const probed = () => call(null, `${urlOf(replica)}/ready`).then(() => newestRoot(replica.workspace));
    await expect.poll(probed, SOON).toMatchObject({ epoch: 1, state });
  }
}

/** Steps 1 to 4 of a rotation. @returns its activation */
async function registerNextRoot(services: TokenServices, { workspace }: Replica): Promise<() => Promise<unknown>> {
  const owner = fileGovernance(services.policyFile);
  await owner.register(await newestRoot(workspace));
  const next = await newestRoot(workspace, 'CreateRootEpoch');
  await owner.register(next);
  await allShow(services, 'registered');
  return () => owner.activate(next).then(() => allShow(services, 'current'));
}

it('with the KMS as issuer, no login fails through a rotation and the loss of a replica', async () => {
  const issuer = await startBalancer(() => services.replicas);
  const services: TokenServices = await TokenServices.create(issuer);
  const [a, b] = [await services.addReplica(), await services.addReplica()];
  const shop = await services.addGuest('shop');
  const vault = await Vault.start({ KMS: urlOf(a), ISSUER: issuer });
  vault.pin(rootCaOf(a));
  await vault.setUp(shop);
  const logins = new Logins(vault, shop);
  await logins.renewals(1);

  const activate = await registerNextRoot(services, a);
  const underOldKey = await tokenOf(shop, vault.url);
  await activate();
  await logins.renewals(2);
  expect(logins.keys).toBe(2);

  // Both the agent and the balancer prefer this replica.
  await a.kill('SIGKILL');
  const published = 'curl -sSf --cacert kms-ca.pem "$ISSUER/.well-known/jwks.json" | jq ".keys | length"';
  await expect.poll(() => vault.admin.run(published), SOON).toBe('1\n');
  await vault.login(underOldKey);
  // This empties Vault's cache, so it reads from the other replica, still under the old CA.
  await vault.writeConfiguration();
  await expect(vault.login(underOldKey)).rejects.toThrow('failed to verify id token signature');
  await logins.renewals(2);
  vault.pin(rootCaOf(b));
  await vault.writeConfiguration();
  await logins.renewals(1);
  await logins.stop();
  expect(logins.failures).toEqual([]);
  expect(b.output()).toContain('IssueJwtSvid');
});

it('with static files, no login fails through a rotation; the steps after a leak end all that the old key gave', async () => {
  const web = await startWebServer();
  const services = await TokenServices.create(web.url);
  const kms = await services.addReplica();
  const shop = await services.addGuest('shop');
  const vault = await Vault.start({ KMS: urlOf(kms), ISSUER: web.url }, web.ca);
  const publish = async (): Promise<number | undefined> => {
    const output = await vault.admin.run(`${commandWith('dstack kms issuer')} && cp -R public '${web.folder}'`);
    return output.match(/^\s*key /gm)?.length;
  };
  vault.pin(rootCaOf(kms));
  expect(await publish()).toBe(1);
  await vault.setUp(shop);
  const logins = new Logins(vault, shop);
  await logins.renewals(1);

  const activate = await registerNextRoot(services, kms);
  expect(await publish()).toBe(2);
  const underOldKey = await tokenOf(shop, vault.url);
  await activate();
  await logins.renewals(2);
  await logins.stop();
  expect([logins.keys, logins.failures]).toEqual([2, []]);

  const session = await vault.login(underOldKey);
  await vault.admin.run('vault auth disable dstack');
  await expect(vault.read(session)).rejects.toThrow('permission denied');
  vault.pin(rootCaOf(kms));
  await expect.poll(publish, { ...SOON, interval: 1000 }).toBe(1);
  await vault.setUp(shop);
  await expect(vault.login(underOldKey)).rejects.toThrow('failed to verify id token signature');
  expect(await vault.example(shop)).toBe('read secret/shop, which has: password\n');
});
