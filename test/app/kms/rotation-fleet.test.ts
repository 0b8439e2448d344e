import { execFileSync } from 'node:child_process';
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { messageChain } from '../../../src/lib/errors/base.ts';
import { attestedClient, machineOf } from '../../support/development-kms.ts';
import { Replica, STANDALONE } from '../../support/kms/replica.ts';
import { chainGovernance, fileGovernance, newestRoot, pinnedClient } from '../../support/kms/rotation.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { sampleOf } from '../../support/sample.ts';

/** A key directory of version 0.1.0, its application, and the key `a` that that version gave it (stored.txt). */
const RELEASE = join(import.meta.dirname, '../../vectors/releases/0.1.0/stored.tar.gz');
const composeHash = Buffer.from('5134267d2afb0149bf453ce4e344b56e4dfff8247efed81da7d0d2b6ed30ad99', 'hex');
const APP = { composeHash, appId: composeHash.subarray(0, 20) };
const RELEASED_KEY = '22ff4b9ee32501cce2632e014135ff2d2f9d7c8a50c2b3b1ca7be94a13a233c0';

/** `ROTATION_KILLS=all` kills every replica after every step. By default it is the one that the step changed most. */
const KILL_ALL = process.env['ROTATION_KILLS'] === 'all';
const SOON = { timeout: 90_000, interval: 200 };

/** Kills the process of a replica, if it has one, and starts another. */
async function respawn(replica: Replica, core: object = {}): Promise<void> {
  Object.assign(replica.core, core);
  const started = await replica.spawn();
  expect(started.status, started.text).toBeNull();
  await expect.poll(() => started.log.map(({ msg }) => msg).join('\n'), SOON).toContain('serving the KMS over RA-TLS');
}

const lists = ({ workspace }: Replica, epoch: number, state: string): Promise<void> =>
  expect.poll(() => newestRoot(workspace), SOON).toMatchObject({ epoch, state, problems: [] });

/** Gets one key, as `root/app key`. */
type Call = () => Promise<string>;

/** Calls the replicas in turn. A failed call is tried once more, at the next replica, unless it was refused for an epoch. */
class Load {
  readonly keys = new Set<string>();
  readonly failures: string[] = [];
  calls = 0;
  retries = 0;
  #isStopped = false;
  readonly #running: Promise<void>;

  constructor(replicas: readonly Call[]) {
    this.#running = this.#run((at) => (replicas[at % replicas.length] as Call)());
    onTestFinished(() => this.stop());
  }

  /** Resolves when each replica has been called again. */
  async round(): Promise<void> {
    for (const end = this.calls + 4; this.calls < end;) await delay(10);
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#running;
  }

  async #run(call: (at: number) => Promise<string>): Promise<void> {
    for (; !this.#isStopped; this.calls++) {
      await call(this.calls)
        .catch((error: unknown) => {
          if (messageChain(error).includes('epoch')) throw error;
          this.retries++;
          return call(this.calls + 1);
        })
        .then(
          (key) => this.keys.add(key),
          (error: unknown) => this.failures.push(messageChain(error)),
        );
      await delay(10);
    }
  }
}

async function unpinned({ port }: Replica): Promise<Call> {
  const client = await attestedClient(port, machineOf(APP));
  onTestFinished(() => client.close());
  return async () => {
    const {
      key,
      root_epoch: root = 0,
      app_epoch: app = 0,
      error,
    } = (await client.call('GetKey', { name: 'a' })).json();
    if (key === undefined) throw new Error(String(error));
    return `${root}/${app} ${key}`;
  };
}

const POLICIES = [
  ['policy file', fileGovernance],
  ['chain', chainGovernance],
] as const;

it.each(sampleOf('rotation under load', POLICIES, 1))(
  'three replicas rotate the root and an application under load, by %s',
  { timeout: 480_000 },
  async (name, govern) => {
    const template = await Replica.onboarding([APP]);
    await template.stop();
    const owner = await govern(template.workspace.policyFile, APP);
    const replica = async (): Promise<Replica> => {
      const port = await sparePort();
      return new Replica({ port, core: { onboard: { ...STANDALONE.onboard, port } } });
    };
    const fleet = [await replica(), await replica(), await replica()] as const;
    const [a, b, c] = fleet;

    execFileSync('tar', ['-xzf', RELEASE, '--no-same-owner', '-C', a.workspace.directory, './dev/kms-keys']);
    renameSync(a.path('dev/kms-keys'), a.workspace.keys);
    const admin = {
      socket: a.path('admin.sock'),
      enabled: true,
      port: await sparePort(),
      tls: {},
      auth_token: 'the token of the administrators',
    };
    await respawn(a, { auth_api: owner.authApi, admin, handover: 'insecure-always' });
    const first = await newestRoot(a.workspace);
    await owner.register(first);
    await lists(a, 0, 'current');
    writeFileSync(c.path('token'), `${admin.auth_token}\n`);
    const common = { handover: 'insecure-always', auth_api: owner.authApi, expected_root: first.k256_pubkey };
    await Promise.all([
      respawn(b, { ...common, join: [`https://localhost:${a.port}`], keyring_dir: b.path('keyring') }),
      respawn(c, { ...common, join: [`https://localhost:${admin.port}`], join_token_file: c.path('token') }),
    ]);

    const current = new Load(await Promise.all(fleet.map(unpinned)));
    const oldData = new Load(
      fleet
        .map(({ port }) => pinnedClient(port, APP, first))
        .map((client) => async () => hex((await client.getKey('a', { appEpoch: 0 })).key)),
    );
    const crash = async (likeliest: Replica): Promise<void> => {
      for (const victim of KILL_ALL ? fleet : [likeliest]) {
        await respawn(victim);
        await Promise.all([current.round(), oldData.round()]);
      }
    };
    const served = (): string[] => [...current.keys].map((key) => key.slice(0, 3));

    const next = await newestRoot(a.workspace, 'CreateRootEpoch');
    await crash(a);
    expect(await newestRoot(a.workspace)).toEqual(next);
    await owner.register(next);
    await crash(b);
    await Promise.all(fleet.map((each) => lists(each, 1, 'registered')));
    expect([...current.keys]).toEqual([`0/0 ${RELEASED_KEY}`]);
    await owner.activate(next);
    await crash(c);
    await expect.poll(served, SOON).toContain('1/0');
    await owner.rotateApp();
    await crash(a);
    await expect.poll(served, SOON).toContain('1/1');
    await Promise.all([current.stop(), oldData.stop()]);

    expect([...current.failures, ...oldData.failures]).toEqual([]);
    expect([served(), [...oldData.keys]]).toEqual([['0/0', '1/0', '1/1'], [RELEASED_KEY]]);
    expect(new Set([...current.keys].map((key) => key.slice(4))).size).toBe(3);
    for (const { port, workspace } of fleet) {
      expect(await newestRoot(workspace)).toEqual({ ...next, state: 'current' });
      const { key } = await pinnedClient(port, APP, next).getKey('a', { rootEpoch: 0, appEpoch: 0 });
      expect(hex(key)).toBe(RELEASED_KEY);
    }
    if (KILL_ALL)
      process.stdout.write(
        `${name}: ${current.calls + oldData.calls} calls, ${current.retries + oldData.retries} retried\n`,
      );
  },
);
