import { createHmac, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { parse } from 'yaml';
import { inRepository } from '../support/cluster/programs.ts';
import { AGENT_VOLUMES, publishAgentService } from '../support/machine/agent-service.ts';
import { CHECKOUT, startLaptop } from '../support/machine/laptop.ts';
import { type Machine, REGISTRY } from '../support/machine/machine.ts';
import { Rehearsal } from '../support/machine/rehearsal.ts';
import { blocksOf } from '../support/page.ts';

// Mutual TLS between applications on a real engine, each with our agent's container, while certificates end in real time.

/** Made by scripts/machine/mutual-tls-parts.ts. */
const PARTS = `${CHECKOUT}/build/mutual-tls-parts`;
/** Where docs/guides/agent-container.md says that a container finds the ports of the other applications. */
const COMPUTER = '172.17.0.1';

let laptop: Machine;
let agent: object;
beforeAll(async () => {
  laptop = await startLaptop();
  agent = await publishAgentService(laptop);
});
afterAll(() => laptop?.stop());

const write = (path: string, text: string): Promise<string> =>
  laptop.run(`mkdir -p "$(dirname '${path}')"; cat > '${path}' <<'END'\n${text}\nEND`);
const patiently = <T>(check: () => Promise<T>): Promise<T> => vi.waitFor(check, { timeout: 120_000, interval: 1000 });

/** Calls fail until the peer listens, so only those from the first answer on count. */
const sinceFirstAnswer = (outcomes: string[]): string[] =>
  outcomes.slice(outcomes.findIndex((line) => line.startsWith('got')));

async function certificateOf(system: Rehearsal, application: string): Promise<X509Certificate> {
  return new X509Certificate((await system.ask(application, '/GetSvid'))['certificate'] ?? '');
}

describe('examples/cluster', () => {
  const RING = [
    { name: 'payments', peer: 'orders', text: 'payment 1' },
    { name: 'orders', peer: 'invoices', text: 'order 1' },
    { name: 'invoices', peer: 'payments', text: 'invoice 1' },
  ];
  const NAMES = RING.map(({ name }) => name);
  const olderOf = (name: string): string => `older-${name}`;
  let system: Rehearsal;
  afterAll(() => system?.stop());

  const callsOf = async (application: string, service = application): Promise<string[]> =>
    (await system.linesOf(application, service)).filter((line) => /^(got|failed)/.test(line));

  /** The example's file with what a rehearsal needs: the computer's address, and no port that another file publishes. */
  const composeOf = (name: string): string =>
    readFileSync(inRepository(`examples/cluster/${name}/docker-compose.yaml`), 'utf8')
      .replaceAll(/(?<=PEER_ADDRESS: )\w+\.example\.com/g, COMPUTER)
      .replace('8091:', `${8091 + NAMES.indexOf(name)}:`);

  /** It has the Go program, which goes on showing a certificate that has ended. So each refusal is the peer's. */
  function olderComposeOf(name: string): string {
    const compose = parse(composeOf(name));
    compose.services[name].image = `${REGISTRY}/payments:1`;
    for (const service of [name, 'dstack-agent']) delete compose.services[service].ports;
    return JSON.stringify(compose);
  }

  async function expectNoFailedCall(): Promise<void> {
    for (const { name, peer, text } of RING) {
      const key = Buffer.from((await system.ask(peer, '/GetKey?path=stamp'))['key'] ?? '', 'hex');
      const stamp = `got the stamp ${createHmac('sha256', key).update(text).digest('hex')}`;
      const { length } = await callsOf(name);
      await patiently(async () => expect((await callsOf(name)).length).toBeGreaterThan(length));
      expect(new Set(sinceFirstAnswer(await callsOf(name))), name).toEqual(new Set([stamp]));
    }
  }

  it('builds the three images from their Containerfiles', async () => {
    await write('python/Dockerfile', 'FROM python:3.15-slim\nCOPY . /opt/wheels');
    await laptop.run(`docker build --quiet --tag python-with-wheels --file python/Dockerfile ${PARTS}/wheels`);
    for (const name of NAMES) {
      const base = name === 'orders' ? '--build-arg BASE=python-with-wheels' : '';
      await laptop.run(`cd ${PARTS}/build/cluster-example/${name}
        docker build --quiet ${base} --tag ${REGISTRY}/${name}:1 --file Containerfile .`);
    }
  });

  it('starts the services, another version of each, and a fourth application', async () => {
    for (const name of NAMES) {
      for (const folder of [name, olderOf(name)])
        await laptop.run(
          `mkdir ${folder}; cp ${CHECKOUT}/examples/cluster/${name}/{expect,app-compose}.json ${folder}`,
        );
      await write(`${name}/docker-compose.yaml`, composeOf(name));
      await write(`${olderOf(name)}/docker-compose.yaml`, olderComposeOf(name));
    }
    await write('stranger/docker-compose.yaml', composeOf('stranger'));
    system = new Rehearsal(laptop, 'cluster', [...NAMES, ...NAMES.map(olderOf), 'stranger']);
    await system.prepare();
    await system.up();
    for (const name of NAMES)
      for (const application of [name, olderOf(name)])
        await patiently(async () => expect((await callsOf(application, name)).at(-1), application).toMatch(/^got/));
  });

  it('loses no call through three renewals', async () => {
    const serials = new Map(NAMES.map((name) => [name, new Set<string>()]));
    await patiently(async () => {
      for (const [name, seen] of serials) seen.add((await certificateOf(system, name)).serialNumber);
      for (const [name, seen] of serials) expect(seen.size, name).toBeGreaterThan(3);
    });
    await expectNoFailedCall();
  });

  it('refuses the fourth application', async () => {
    const { spiffe_id: stranger } = await system.ask('stranger', '/GetSvid');
    for (const { name, peer } of RING) {
      await patiently(async () => {
        const refusals = (await system.linesOf(peer, peer)).filter((line) => line.startsWith('refused'));
        expect(refusals.join(), peer).toContain(stranger);
        expect((await callsOf('stranger', name)).at(-1)).toMatch(/^failed/);
      });
      expect((await callsOf('stranger', name)).join()).not.toContain('got the stamp');
    }
  });

  it('refuses a revoked version once its certificate has ended, and goes on serving the allowed one', async () => {
    for (const name of NAMES) {
      expect((await callsOf(olderOf(name), name)).at(-1)).toMatch(/^got/);
      await system.run(`dstack policy revoke --compose-hash ${(await system.factsOf(olderOf(name))).composeHash}`);
    }
    for (const name of NAMES)
      await patiently(async () => {
        expect(await system.ask(olderOf(name), '/GetSvid')).toMatchObject({ code: 'MEASUREMENT_NOT_FOUND' });
        const last = (await callsOf(olderOf(name), name)).slice(-20);
        expect(last, name).toEqual(Array(20).fill(expect.stringMatching(/^failed/)));
      });
    await expectNoFailedCall();
  });
});

describe('Sequelize, Knex and undici', () => {
  const LIBRARIES = ['Sequelize', 'Knex', 'undici'];
  let system: Rehearsal;
  afterAll(() => system?.stop());

  const callsOf = async (service: string, library: string): Promise<string[]> =>
    (await system.linesOf('shop', service)).flatMap((line) =>
      line.startsWith(`${library} `) ? [line.slice(library.length + 1)] : [],
    );

  /** The service `misled` calls the same servers as `clients`, but expects another application there. */
  async function writeComposeFiles(store: string, shop: string): Promise<void> {
    const service = (command: string, peer: string, more = {}): object => ({
      image: 'libraries',
      init: true,
      command,
      environment: { PEER_HOST: COMPUTER, PEER_APP_ID: peer },
      volumes: ['dstack:/run/dstack:ro'],
      ...more,
    });
    const applications = {
      store: {
        postgres: service('bash postgres.sh', shop, { ports: ['5432:5432'], tmpfs: ['/run/svid:uid=1000,gid=1000'] }),
        web: service('node server.mjs', shop, { ports: ['8443:8443'] }),
      },
      shop: { clients: service('node clients.mjs', store), misled: service('node clients.mjs', shop) },
    };
    for (const [name, own] of Object.entries(applications)) {
      const services = { ...own, 'dstack-agent': { ...agent, ports: [] } };
      await write(`${name}/docker-compose.yaml`, JSON.stringify({ name, services, volumes: AGENT_VOLUMES }));
    }
  }

  it('reach the guides’ PostgreSQL and HTTPS server in another application', async () => {
    for (const { mark, text } of blocksOf('docs/guides/mutual-tls-libraries.md'))
      if (/^(postgres|pg_)/.test(mark)) await write(`guides/${mark}`, text);
    const server = blocksOf('docs/guides/agent-container.md').find(({ language }) => language === 'js');
    await write('guides/server.mjs', server?.text ?? '');
    await laptop.run(`cd ${CHECKOUT}/test/support/machine/libraries
      docker build --quiet --tag libraries --build-context parts=${PARTS} --build-context guides="$HOME/guides" --file Containerfile .`);

    system = new Rehearsal(laptop, 'libraries', ['store', 'shop']);
    await writeComposeFiles('', '');
    await system.prepare();
    await writeComposeFiles((await system.factsOf('store')).appId, (await system.factsOf('shop')).appId);
    await system.up();
    for (const library of LIBRARIES)
      await patiently(async () => expect((await callsOf('clients', library)).at(-1), library).toMatch(/^got/));
  });

  it('work past the end of both certificates, with no failed call', async () => {
    const first = [await certificateOf(system, 'store'), await certificateOf(system, 'shop')];
    await delay(Math.max(...first.map(({ validToDate }) => validToDate.getTime())) + 1000 - Date.now());
    const { appId } = await system.factsOf('shop');
    for (const library of LIBRARIES) {
      const { length } = await callsOf('clients', library);
      await patiently(async () => {
        const serial = BigInt(`0x${(await certificateOf(system, 'shop')).serialNumber}`);
        const answer = library === 'undici' ? `got hello ${appId}` : `got ${serial}`;
        expect((await callsOf('clients', library)).slice(length), library).toContain(answer);
      });
      const failures = sinceFirstAnswer(await callsOf('clients', library)).filter((line) => !line.startsWith('got'));
      expect(failures, library).toEqual([]);
    }
  });

  it.each(LIBRARIES)('%s refuses a wrong peer', async (library) => {
    const { spiffe_id: store } = await system.ask('store', '/GetSvid');
    const calls = await callsOf('misled', library);
    expect(calls.at(-1)).toContain(`${store} is not among the peers`);
    expect(calls.filter((line) => line.startsWith('got'))).toEqual([]);
  });
});
