// Names with two addresses, and names whose address changes.
import { expect } from 'vitest';
import { Agent } from '../agent.ts';
import { askingPolicyAt, Kms } from '../kms.ts';
import { type Forwarder, Link } from '../link.ts';
import { origin } from '../origin.ts';
import { dropAttempts } from '../packet-filter.ts';
import { httpsService, policyService, policyServiceWithoutIds } from '../services.ts';
import { eventually, pause } from '../waiting.ts';
import { type Case, FAULT_SECONDS } from './case.ts';

/** The address that the next connection begins with. @param call makes at least one connection */
async function inUse(both: readonly Forwarder[], call: () => Promise<string>): Promise<Forwarder> {
  return eventually(async () => {
    for (const forwarder of both) forwarder.hangUp();
    const before = both.map(({ connections }) => connections);
    expect(await call()).toBe('key');
    const used = both.filter(({ connections }, at) => connections !== before[at]);
    expect(used).toHaveLength(1);
    return used[0] as Forwarder;
  });
}

function leavingSickPolicy(status: number): Record<string, Case> {
  return {
    async [`a KMS leaves the address of a policy service that sends a page with the status ${status}`](site, names) {
      const link = await Link.start(site, names, 'policy.test', await policyService(site));
      const both = await link.doubled();
      const kms = await Kms.start(site, { core: askingPolicyAt(`https://${link.host}`) });
      const sick = await inUse(both, () => kms.ask());
      let failures = 0;
      sick.target = await httpsService(site, (_request, out) => out.writeHead(status).end('<html>', () => failures++));
      sick.hangUp();
      await kms.recovers();
      await kms.servesEveryKey(FAULT_SECONDS);
      expect(failures).toBeGreaterThan(0);
    },
  };
}

export const ADDRESS_CASES: Readonly<Record<string, Case>> = {
  async 'a policy service that moves is followed within 90 s, although the old one still runs'(site, names) {
    const link = await Link.start(site, names, 'policy.test', await policyService(site));
    const kms = await Kms.start(site, { core: askingPolicyAt(`https://${link.host}`) });
    const revoked = expect.stringMatching(/^MEASUREMENT_NOT_FOUND: /) as string;
    await link.pointAt(await policyService(site, { apps: {} }));
    // These calls keep the old connections from idling.
    const askThrice = (): Promise<string[]> => Promise.all([kms.ask(), kms.ask(), kms.ask()]);
    await eventually(async () => expect(await askThrice()).toEqual([revoked, revoked, revoked]), 90);
  },

  async 'a quiet KMS follows a move while its first name server is silent'(site, names) {
    const link = await Link.start(site, names, 'policy.test', await policyService(site));
    const kms = await Kms.start(site, { core: askingPolicyAt(`https://${link.host}`) });
    await names.first.become('silent');
    await link.pointAt(await policyService(site, { apps: {} }));
    await pause(60);
    expect(await kms.ask()).toMatch(/^MEASUREMENT_NOT_FOUND: /);
  },

  async 'an agent starts, and gets certificates, although its first KMS ends handshakes and then stays silent'(
    site,
    names,
  ) {
    const kms = await Kms.start(site);
    const first = await Link.start(site, names, 'kms.test', kms.port);
    const second = await Link.start(site, names, 'second.kms.test', kms.port);
    const running = await Agent.launch(site, [first.host, second.host]);
    await running.getsKeys();
    first.forwarder.target = await httpsService(site, () => undefined, site.path('keys', 'rpc'));
    first.forwarder.hangUp();
    const starting = await Agent.launch(site, [first.host, second.host]);
    expect(await running.ask('GetTlsKey')).toBe('key');
    // Less than the minute after which the call to the first KMS ends.
    await starting.getsKeys(45);
  },

  async 'every key while one of two addresses drops connection attempts, which is tried only at first'(site, names) {
    const link = await Link.start(site, names, 'policy.test', await policyServiceWithoutIds(site));
    const both = await link.doubled();
    const kms = await Kms.start(site, { core: askingPolicyAt(`http://${link.host}`) });
    const dead = await inUse(both, () => kms.ask());
    const attempts = await dropAttempts(site, dead.address);
    await kms.servesEveryKey(3);
    const atFirst = await attempts();
    expect(atFirst).toBeGreaterThan(0);
    const connections = (): number => both[0].connections + both[1].connections;
    const before = connections();
    await kms.servesEveryKey(FAULT_SECONDS);
    // On a loaded machine, an attempt at the live address now and then takes so long that the other one is tried too.
    expect((await attempts()) - atFirst).toBeLessThan((connections() - before) / 8);
  },

  ...leavingSickPolicy(500),
  ...leavingSickPolicy(404),
  ...leavingSickPolicy(200),

  async 'an agent leaves the address of a replica that accepts connections and fails'(site, names) {
    const link = await Link.start(site, names, 'kms.test', (await origin()).port);
    const both = await link.doubled();
    const policy = await Link.start(site, names, 'policy.test', await policyService(site));
    const replica = await Kms.start(site, { core: askingPolicyAt(`https://${policy.host}`) });
    const agent = await Agent.launch(site, [link.host]);
    await agent.getsKeys();
    const sick = await inUse(both, () => agent.ask('GetTlsKey'));
    await policy.become('refusing');
    sick.target = replica.port;
    sick.hangUp();
    for (let call = 0; call < 5; call++) expect(await agent.ask('GetTlsKey')).toBe('key');
    await replica.log.complains(/^call .*policy\.test/m);
  },
};
