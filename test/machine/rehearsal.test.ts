import { once } from 'node:events';
import * as fc from 'fast-check';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { asDelivered, environmentFileText } from '../../src/cli/dev/containers/environment-file.ts';
import { AGENT_SETTINGS } from '../../src/cli/shared/compose/agent-service.ts';
import { AGENT_VOLUMES, publishAgentService } from '../support/machine/agent-service.ts';
import { startLaptop } from '../support/machine/laptop.ts';
import type { Machine } from '../support/machine/machine.ts';
import { blocksOf, examplesOf, patternOf } from '../support/page.ts';

// `dstack dev --up` on a real engine, as an ordinary user.

let laptop: Machine;
beforeAll(async () => void (laptop = await startLaptop()));
afterAll(() => laptop?.stop());

const write = (path: string, text: string): Promise<string> =>
  laptop.run(`mkdir -p "$(dirname '${path}')"; cat > '${path}' <<'END'\n${text}\nEND`);
const containers = (): Promise<string> => laptop.run("docker ps --all --format '{{.Names}} {{.State}}'");

/** Leaves a line in its volume at every start. */
const WEB = `name: shop
services:
  web:
    image: node:26-slim
    init: true
    user: '65534'
    command: [sh, -c, 'echo "web has started"; exec sleep infinity']
    environment:
      TOKEN: \${SHOP_TOKEN}
      LOG: \${LOG:-info}
    env_file: /dstack/.host-shared/.decrypted-env
    volumes:
      - /var/run/dstack.sock:/var/run/dstack.sock
      - /dstack/app-compose.json:/app-compose.json:ro
      - ./files:/relative
      - /home/user/shop/files:/absolute
      - /dstack/persistent:/disk:ro
      - data:/tmp
volumes:
  data:`;

describe('a rehearsal that stays', () => {
  let [output, project] = ['', ''];
  let dev: ReturnType<Machine['spawn']>;
  const says = (text: string): Promise<void> => vi.waitFor(() => void expect(output).toContain(text), 120_000);
  const inWeb = (script: string): Promise<string> =>
    laptop.run(`docker exec --interactive ${project}-web-1 sh <<'END'\n${script}\nEND`);
  const ask = async (path: string): Promise<Record<string, string>> =>
    JSON.parse(
      await inWeb(
        `node -e 'http.get({ socketPath: "/var/run/dstack.sock", path: "${path}" }, (r) => r.pipe(process.stdout))'`,
      ),
    );
  async function start(): Promise<void> {
    output = '';
    dev = laptop.spawn('cd shop; echo $$ > ../pid; LOG=debug exec dstack dev --compose compose.yaml --up');
    dev.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
    await says('\nready\n');
    project = /docker compose -p (\S+) ps/.exec(output)?.[1] ?? '';
  }
  async function stop(signal: string): Promise<void> {
    await Promise.all([once(dev, 'exit'), laptop.run(`kill -${signal} "$(cat pid)"`)]);
  }

  it('gives the containers the files, socket and variables of a guest, and none of the project’s', async () => {
    await write('shop/compose.yaml', WEB);
    await write('shop/dstack-app.toml', 'public_logs = true');
    await write('shop/.env', `SHOP_TOKEN='pa$$word "größe"'`);
    await write('shop/files/index.html', 'only on the laptop');
    await laptop.run(`printf 'services:\\n  own:\\n    image: busybox\\n    init: true\\n    command: sleep 1000\\n' |
      docker compose --project-name shop --file - up --detach`);
    await start();
    await says('web has started');
    expect(await inWeb('echo "[$TOKEN] $LOG"; find /relative /absolute -type f')).toBe('[] info');
    const info = await ask('/Info');
    expect(await inWeb('sha256sum < /app-compose.json')).toContain(info['compose_hash']);
    expect((await ask('/GetQuote'))['quote']).toMatch(/^[0-9a-f]+$/);
    expect(await ask('/GetToken?audience=a')).toMatchObject({ error: 'Service not found: GetToken' });
    expect(output).toContain('serves no /attestation');
  });

  it('shows only the application’s containers on the agent’s page', async () => {
    const get = (path: string): Promise<string> =>
      laptop.run(`node -e 'fetch("http://127.0.0.1:8090${path}").then((r) => r.text()).then(console.log)'`);
    const status = await get('/status.json');
    expect([status.includes(`${project}-web-1`), status.includes('shop-own-1')]).toEqual([true, false]);
    expect(await get(`/logs/${project}-web-1?text&bare`)).toBe('web has started');
    expect(await get('/logs/shop-own-1')).toContain('no such container');
  });

  it('boots again with a sealed secret, and with an upgrade, keeping key and volume', async () => {
    const { key } = await ask('/GetKey?path=a');
    await inWeb('echo kept > /tmp/note');
    await laptop.run('echo disk > .dstack-dev/apps/shop/guest/dstack/persistent/note');
    output = '';
    await laptop.run('cd shop; . ~/.dstack-dev/env; dstack init; dstack env seal');
    await says('shop has started its containers');
    expect(await inWeb('echo "$TOKEN"; echo "$SHOP_TOKEN"')).toBe('pa$$word "größe"\npa$$word "größe"');
    output = '';
    await write('shop/compose.yaml', WEB.replace(':-info', ':-warn'));
    await says('shop has started its containers');
    expect([await inWeb('echo $LOG; cat /tmp/note /disk/note'), (await ask('/GetKey?path=a'))['key']]).toEqual([
      'warn\nkept\ndisk',
      key,
    ]);
  });

  it('reconnects the containers that outlived a killed rehearsal', async () => {
    const { key } = await ask('/GetKey?path=a');
    await stop('KILL');
    await start();
    expect((await ask('/GetKey?path=a'))['key']).toBe(key);
  });

  it('removes its containers and the opened secrets, and leaves the user’s project alone', async () => {
    await stop('INT');
    expect(await containers()).toBe('shop-own-1 running');
    expect(await laptop.attempt('grep -rl größe .dstack-dev')).toMatchObject({ stdout: '' });
    await laptop.run('docker compose --project-name shop down');
  });
});

it('runs the container of our agent beside one that has only upstream’s calls', async () => {
  const web = { image: 'node:26-slim', init: true, user: '65534', command: 'sleep infinity' };
  const agent = (await publishAgentService(laptop)) as { volumes: string[] };
  const services = {
    'dstack-agent': {
      ...agent,
      volumes: [...agent.volumes, 'svid:/run/svid'],
      configs: [{ source: 'agent', target: AGENT_SETTINGS }],
    },
    web: { ...web, volumes: ['dstack:/run/dstack:ro', 'svid:/run/svid:ro'] },
  };
  const configs = { agent: { content: 'identity.directory = "/run/svid"' } };
  await write(
    'both/compose.yaml',
    JSON.stringify({ services, configs, volumes: { ...AGENT_VOLUMES, svid: AGENT_VOLUMES.dstack } }),
  );
  let output = '';
  const dev = laptop.spawn('cd both; echo $$ > ../pid; exec dstack dev --dir ~/both-dev --compose compose.yaml --up');
  dev.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
  const patiently = (check: () => unknown): Promise<unknown> => vi.waitFor(check, { timeout: 60_000, interval: 500 });
  await patiently(() => expect(output).toContain('\nready\n'));
  const inShell = (command: string): Promise<string> => laptop.run(`cd both; . ~/both-dev/env; ${command}`);
  const compose = `docker compose -p ${/docker compose -p (\S+) ps/.exec(output)?.[1]}`;
  const ofImage = async (path: string): Promise<Record<string, string>> =>
    JSON.parse(await inShell(`curl -sS --unix-socket "$DSTACK_SIMULATOR_ENDPOINT" 'http://localhost${path}'`));
  const ofService = async (path: string): Promise<Record<string, string>> =>
    JSON.parse(
      await laptop.run(
        `${compose} exec -T web node -e 'http.get({ socketPath: "/run/dstack/dstack.sock", path: "${path}" }, (r) => r.pipe(process.stdout))'`,
      ),
    );
  const expectKeyAndIdentity = async (): Promise<string | undefined> => {
    const [{ key }, { app_id: appId }] = await Promise.all([ofImage('/GetKey?path=a'), ofImage('/Info')]);
    await patiently(async () => expect(await ofService('/GetKey?path=a'), output).toMatchObject({ key }));
    const identity = { spiffe_id: expect.stringContaining(`/app/${appId}`) };
    await patiently(async () => expect(await ofService('/GetSvid'), output).toMatchObject(identity));
    expect(await ofService('/GetToken?audience=a')).toMatchObject(identity);
    return key;
  };

  const key = await expectKeyAndIdentity();
  await patiently(() => laptop.run(`${compose} exec -T web grep -q 'PRIVATE KEY' /run/svid/svid_key.pem`));
  expect(await ofImage('/GetSvid')).toMatchObject({ error: 'Service not found: GetSvid' });
  const verify = /dstack verify https:\/\/127.0.0.1:8091 .*/.exec(output)?.[0];
  expect(await inShell(`dstack init >&2; ${verify}`)).toMatch(/^SIMULATED, application/);

  // The running machine stays on its epoch, and so must a container that starts later.
  await inShell('dstack policy register-root ~/both-dev/kms-keys/bootstrap-info.json --root-epoch 0');
  await inShell('dstack policy app-epoch --app-id "$(jq -r .appId expect.json)" --to 1 --fresh-disk');
  await laptop.run(`${compose} restart dstack-agent`);
  expect(await expectKeyAndIdentity()).toBe(key);

  output = '';
  await laptop.run('echo >> both/compose.yaml');
  await patiently(() => expect(output).toContain('web has started its containers'));
  expect(await expectKeyAndIdentity()).not.toBe(key);
  expect(await ofService('/GetKey?path=a&root_epoch=0&app_epoch=0')).toMatchObject({ key });
  await Promise.all([once(dev, 'exit'), laptop.run('kill -INT "$(cat pid)"')]);
  expect(await containers()).toBe('');
});

it('changes a value as the boot flow and the real systemd do', async () => {
  const value = fc.string({ unit: fc.constantFrom(...'ab \t"\'\\$`#=\n\rü'), maxLength: 6 });
  const cases = (await fc.sample(fc.tuple(value, value), { seed: 1, numRuns: 150 })).map(
    ([first, second]) =>
      new Map([
        ['V_FIRST', first],
        ['V_SECOND', second],
      ]),
  );
  const commands = cases.map(
    (variables) => `echo ${Buffer.from(environmentFileText(variables)).toString('base64')} | base64 -d > /run/values
      systemd-run --quiet --pipe --property EnvironmentFile=/run/values env -0 < /dev/null | base64 -w0; echo`,
  );
  const seen = (await laptop.run(commands.join('\n'), 'root')).split('\n').map((line) =>
    Buffer.from(line, 'base64')
      .toString()
      .split('\0')
      .filter((entry) => entry.startsWith('V_')),
  );
  const expected = cases.map((variables) => [...asDelivered(variables)].map(([name, text]) => `${name}=${text}`));
  expect(seen).toEqual(expected.map((entries) => entries.filter((entry) => entry.startsWith('V_'))));
});

it('the guide runs its application, and then a command against it', async () => {
  const blocks = blocksOf('docs/guides/development.md');
  for (const { language, mark, text } of blocks) if (language !== 'console') await write(`guide/${mark}`, text);
  const [stays, brief] = blocks.flatMap(examplesOf);
  let output = '';
  const dev = laptop.spawn(`cd guide; echo $$ > ../pid; exec ${stays?.command}`);
  dev.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
  await vi.waitFor(() => void expect(output).toMatch(patternOf(stays?.output ?? '')), 120_000);
  await Promise.all([once(dev, 'exit'), laptop.run('kill -INT "$(cat pid)"')]);
  expect(await laptop.run(`cd guide; ${brief?.command}`)).toMatch(patternOf(brief?.output ?? ''));
});

describe('a rehearsal around a command', () => {
  async function rehearse(service: string, command: string, options = ''): ReturnType<Machine['attempt']> {
    await write('job/compose.yaml', `services:\n  job:\n    image: busybox\n    init: true\n${service}`);
    return laptop.attempt(`cd job; dstack dev --compose compose.yaml --up ${options} -- ${command}`);
  }

  it('waits for the health check, delivers --secrets as a guest does, and leaves nothing', async () => {
    const before = await laptop.run('docker volume ls --quiet; docker network ls --quiet');
    await write('job/test.env', 'TOKEN="one\\ntwo"\nOTHER=1');
    const service = `    command: [sh, -c, 'sleep 3; env | grep ^TOKEN > /data/index.html; exec httpd -f -h /data']
    environment: [TOKEN]
    ports: ['8080:80']
    volumes: ['data:/data']
    healthcheck: { test: wget -q --spider http://127.0.0.1, interval: 1s, retries: 30 }
volumes: { data: }`;
    const ask = `node -e 'fetch("http://127.0.0.1:8080").then((r) => r.text()).then((t) => (console.log(t.trim()), process.exit(3)))'`;
    expect(await rehearse(service, ask, '--secrets test.env')).toMatchObject({
      status: 3,
      stdout: expect.stringMatching(/^TOKEN=one\\ntwo\s*$/),
      stderr: expect.stringContaining('OTHER of test.env is left out'),
    });
    expect([await containers(), await laptop.run('docker volume ls --quiet; docker network ls --quiet')]).toEqual([
      '',
      before,
    ]);
  });

  it('leaves a volume of the same name alone, and nothing that root wrote', async () => {
    await laptop.run('docker run --rm --volume pgdata:/data busybox touch /data/mine; mkdir -p scratch');
    const service = `    command: [sh, -c, 'ls /data/* /lost/*; mkdir /data/new /lost/new /disk/new; touch /lost/new/a /disk/new/a']
    volumes: ['pg:/data', './lost:/lost', '/dstack/persistent/db:/disk']
volumes: { pg: { name: pgdata } }`;
    await write('job/compose.yaml', `services:\n  job:\n    image: busybox\n${service}`);
    const run = 'cd job; TMPDIR=~/scratch dstack dev --compose compose.yaml --up';
    expect(await laptop.run(`${run} -- true 2>&1`)).not.toContain('mine');
    expect(await laptop.run('ls scratch; docker run --rm --volume pgdata:/data busybox ls /data')).toBe('mine');
    await laptop.run(`${run} --dir ~/kept -- true`);
    expect(await laptop.run('cd kept/apps/job/guest; find . -type f')).toBe('./dstack/persistent/db/new/a');
  });

  it('builds without taking a tag from an image of the user’s', async () => {
    const images = 'docker images --format "{{.Repository}}:{{.Tag}} {{.ID}}" | sort';
    await laptop.run('docker pull busybox; docker tag busybox myapp; docker tag busybox myapp:v1');
    const before = await laptop.run(images);
    await write(
      'built/compose.yaml',
      `services:
  first: { image: myapp, command: cat /built, build: { tags: ['myapp:v1'], dockerfile_inline: "FROM busybox\\nRUN touch /built" } }
  second: { image: 'myapp:latest', pull_policy: never, command: cat /built, depends_on: [first] }`,
    );
    await laptop.run('cd built; dstack dev --compose compose.yaml --up -- true');
    expect(await laptop.run(images)).toBe(before);
  });

  it('removes the containers and the opened secrets of a run that is killed', async () => {
    await rehearse('    command: sleep 1000\n    restart: always', `sh -c 'kill -KILL $PPID'`);
    const left = async () => (await containers()) + (await laptop.run('find /tmp/dstack-* -name .decrypted-env'));
    await vi.waitFor(async () => void expect(await left()).toBe(''), 60_000);
  });

  it.each([
    ['service job ended with status 4', "    command: [sh, -c, 'exit 4']"],
    ['service job is unhealthy', '    command: sleep 100\n    healthcheck: { test: exit 1, interval: 1s, retries: 1 }'],
    [
      'keeps ending and restarting',
      "    command: [sh, -c, 'sleep 0.2; exit 2']\n    restart: always\n    healthcheck: { test: exit 1 }",
    ],
    ['TOKEN is missing', '    environment: ["TOKEN=${TOKEN:?seal it}"]'],
    ['test.env', '    env_file: test.env'],
    ['/home/user/job/compose.yaml, which is not on a machine', 'include: [/home/user/job/compose.yaml]'],
    ['guest/home/user/job', '    build: { context: /home/user/job, dockerfile_inline: FROM busybox }'],
  ])('does not run the command: %s', async (reason, service) => {
    const { status, stdout, stderr } = await rehearse(service, 'echo ran');
    expect([status, stdout, await containers()]).toEqual([125, '', '']);
    expect(stderr.trim().split('\n').at(-1)).toContain(reason);
  });
});
