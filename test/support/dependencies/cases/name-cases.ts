// Faults of some name servers or some names, while everything that a key needs is healthy.
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { expect } from 'vitest';
import { DEVELOPMENT_CHAIN_ID } from '../../../../src/cli/dev/chain/anvil.ts';
import { DSTACK } from '../../kms-process.ts';
import { Agent } from '../agent.ts';
import { chainBehindNames } from '../chain.ts';
import { askingPolicyAt, Kms } from '../kms.ts';
import { Forwarder, Link, LINK_PORT } from '../link.ts';
import { DEAD_ZONE, type Names } from '../name-servers.ts';
import { origin } from '../origin.ts';
import { environment } from '../service-process.ts';
import { policyService, policyServiceWithoutIds, proxyService } from '../services.ts';
import type { Site } from '../site.ts';
import { eventually, pause } from '../waiting.ts';
import type { Case } from './case.ts';

/** With it, the lookup of a dead name takes five minutes, which is longer than any case waits. */
const ENDLESS_LOOKUPS = 'options timeout:30 attempts:5';

const deadHosts = (count: number): string[] => Array.from({ length: count }, (_, at) => `kms${at}.${DEAD_ZONE}`);
const DEAD_PEERS = { audit: { peers: deadHosts(2).map((host) => `https://${host}`) } };

/** A sample must be quick, so it watches for a third of the time. */
const watch = (seconds: number): number => (process.env['TEST_SAMPLE'] ? seconds / 3 : seconds);

async function kmsWithPolicy(site: Site, names: Names, hasIds: boolean, core = {}): Promise<[Kms, Link]> {
  const port = await (hasIds ? policyService : policyServiceWithoutIds)(site);
  const link = await Link.start(site, names, 'policy.test', port);
  const url = `${hasIds ? 'https' : 'http'}://${link.host}`;
  return [await Kms.start(site, { core: { ...askingPolicyAt(url), ...core } }), link];
}

function casesOfPolicy(hasIds: boolean): Record<string, Case> {
  const kind = `policy service ${hasIds ? 'with' : 'without'} request ids`;
  return {
    async [`every key while the names of two peers get no answer, also after a restart of the ${kind}`](site, names) {
      const [kms, policy] = await kmsWithPolicy(site, names, hasIds, DEAD_PEERS);
      await kms.servesEveryKey(watch(45));
      policy.forwarder.hangUp();
      await kms.servesEveryKey(watch(120));
      expect([...names.unanswered].toSorted()).toEqual(deadHosts(2));
    },

    async [`every key from 10 s after the return of a ${kind}, while the first name server is silent`](site, names) {
      const [kms, policy] = await kmsWithPolicy(site, names, hasIds);
      await names.first.become('silent');
      await policy.become('refusing');
      expect(await kms.askSteadily(20)).not.toContain('key');
      await policy.become('well');
      await Promise.all(Array.from({ length: 10 }, (_, at) => pause(at).then(() => kms.ask())));
      await pause(1);
      await kms.servesEveryKey(watch(81));
    },

    async [`every key while the first name server is silent, with a ${kind}`](site, names) {
      const [kms, policy] = await kmsWithPolicy(site, names, hasIds);
      await names.first.become('silent');
      const before = names.second.queries;
      await kms.servesEveryKey(watch(30));
      policy.forwarder.hangUp();
      await kms.servesEveryKey(watch(30));
      await eventually(() => expect(names.second.queries).toBeGreaterThan(before));
    },

    async [`every key while both name servers answer SERVFAIL, with a ${kind}`](site, names) {
      const [kms, policy] = await kmsWithPolicy(site, names, hasIds);
      await names.become('failing');
      const before = names.second.queries;
      // The last answer is then too old to be used without a lookup.
      await pause(6);
      policy.forwarder.hangUp();
      await kms.servesEveryKey(10);
      expect(names.second.queries).toBeGreaterThan(before);
    },
  };
}

const liveKms = async (site: Site, names: Names): Promise<Link> =>
  Link.start(site, names, 'kms.test', (await Kms.start(site)).port);

export const NAME_CASES: Readonly<Record<string, Case>> = {
  ...casesOfPolicy(false),
  ...casesOfPolicy(true),

  async 'an agent starts and gets its keys while its first name server is silent'(site, names) {
    const live = await liveKms(site, names);
    await names.first.become('silent');
    await (await Agent.launch(site, [live.host])).getsKeys();
    expect(names.first.queries).toBeGreaterThan(0);
  },

  async '`kms check` finds the policy service while the first name server is silent'(site, names) {
    const [kms] = await kmsWithPolicy(site, names, true);
    kms.process.kill('SIGTERM');
    await once(kms.process, 'exit');
    // The lookup then takes longer than the check waits for a service.
    names.configure(['options timeout:11']);
    await names.first.become('silent');
    const command = [...DSTACK, 'kms', 'check', '--config', site.path('config.json')];
    const check = site.run(command, { env: await environment(), stdio: ['ignore', 'pipe', 'ignore'] });
    expect(await text(check.stdout as Readable)).toMatch(/^ *ok +policy /m);
  },

  async '`chain check` reads the chain while the first name server is silent, also through a proxy'(site, names) {
    const proxy = await Link.start(site, names, 'proxy.test', await proxyService(site));
    const { config } = await chainBehindNames(site, names);
    await names.first.become('silent');
    const path = site.write('chain.json', JSON.stringify({ core: config }));
    const command = [...DSTACK, 'chain', 'check', '--json', '--config', path];
    for (const more of [{}, { HTTPS_PROXY: `http://${proxy.host}` }]) {
      const check = site.run(command, { env: await environment(more), stdio: ['ignore', 'pipe', 'ignore'] });
      expect(JSON.parse(await text(check.stdout as Readable))).toMatchObject({ chainId: DEVELOPMENT_CHAIN_ID });
    }
  },

  async '`chain check` names a proxy that cannot be reached'(site, names) {
    const { config } = await chainBehindNames(site, names);
    const command = [
      ...DSTACK,
      'chain',
      'check',
      '--config',
      site.write('chain.json', JSON.stringify({ core: config })),
    ];
    const env = await environment({ HTTPS_PROXY: 'http://127.0.0.1:9' });
    const check = site.run(command, { env, stdio: ['ignore', 'ignore', 'pipe'] });
    expect(await text(check.stderr as Readable)).toMatch(/no tunnel through the proxy: .*ECONNREFUSED/);
  },

  async 'an agent gets its keys from a KMS that it lists after many dead names'(site, names) {
    const live = await liveKms(site, names);
    // One after the other, these lookups would take four minutes.
    const agent = await Agent.launch(site, ['deleted.test', ...deadHosts(14), live.host]);
    await agent.getsKeys();
    await agent.log.complains(/the lookup of deleted\.test failed/);
    expect(await agent.ask('GetTlsKey')).toBe('key');
  },

  async 'the first lookup of a name succeeds while those of fifty dead names hang'(site, names) {
    const live = await liveKms(site, names);
    names.configure([ENDLESS_LOOKUPS]);
    await (await Agent.launch(site, [...deadHosts(50), live.host])).getsKeys();
    await eventually(() => expect(names.unanswered.size).toBe(50));
  },

  async 'callers of a dead name leave room in the relay for those of another'(site, names) {
    const live = await Link.start(site, names, 'kms.test', (await origin()).port);
    const [dead, path] = [`${deadHosts(1).join('')}:443`, site.path('relay.sock')];
    names.configure([ENDLESS_LOOKUPS]);
    const allowed = ['--allow', dead, '--allow', live.host];
    site.run([...DSTACK, 'relay', '--listen', `unix:${path}`, ...allowed]);
    const tunnelTo = async (destination: string): Promise<Socket> => {
      const socket = connect(path).on('error', () => undefined);
      site.cleanups.push(() => socket.destroy());
      await once(socket, 'connect');
      socket.write(`CONNECT ${destination} HTTP/1.1\r\nHost: ${destination}\r\n\r\n`);
      return socket;
    };
    const opensLive = async (): Promise<void> => {
      const socket = await tunnelTo(live.host);
      expect(String(await Promise.race([once(socket, 'data'), once(socket, 'close')]))).toMatch(/^HTTP\/1.1 200/);
    };
    await eventually(opensLive);
    for (let caller = 0; caller < 300; caller++) await tunnelTo(dead);
    await pause(3);
    await opensLive();
  },

  async 'SIGTERM ends a KMS while its lookups hang'(site, names) {
    names.configure([ENDLESS_LOOKUPS]);
    const kms = await Kms.start(site, { core: DEAD_PEERS });
    await eventually(() => expect(names.unanswered.size).toBe(2));
    kms.process.kill('SIGTERM');
    // Kubernetes kills a pod after this time.
    expect(await once(kms.process, 'exit', { signal: AbortSignal.timeout(30_000) })).toEqual([0, null]);
  },

  async '/etc/hosts counts before the name servers'(site, names) {
    const inDns = await Link.start(site, names, 'policy.test', await policyService(site));
    const inHosts = await Forwarder.start(site, inDns.forwarder.target);
    site.write('hosts', `${inHosts.address} policy.test\n`);
    await Kms.start(site, { core: askingPolicyAt(`https://${inDns.host}`) });
    expect(inHosts.connections).toBeGreaterThan(0);
    expect(inDns.forwarder.connections).toBe(0);
  },

  async 'search domains complete a short name'(site, names) {
    const link = await Link.start(site, names, 'policy.site.test', await policyService(site));
    names.configure(['search other.test site.test']);
    await Kms.start(site, { core: askingPolicyAt(`https://policy:${LINK_PORT}`) });
    expect(link.forwarder.connections).toBeGreaterThan(0);
  },
};
