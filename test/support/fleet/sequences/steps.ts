// The steps of a sequence: what happens to a fleet, and what its operator sets out to do.
import { renameSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { PAGE_BYTES } from '../../../../src/kms/audit/log-pages.ts';
import { PUBLIC_ANSWER_MS } from '../../../../src/kms/self/self-authorization.ts';
import { ENCLAVE, Enclave } from './enclave.ts';
import { type Side, SIDES } from './network.ts';
import { PINNED, UNPINNED } from './oracle.ts';
import { HAND_MADE, readPolicy, writePolicy } from './policies.ts';
import { pursue, type World } from './pursue.ts';
import { allowVersion, TEAM } from './team.ts';

/** A position among the listed machines, which wraps around. */
type Which = number | 'all';
type Sides = Side | 'both';

const sidesOf = (sides: Sides): readonly Side[] => (sides === 'both' ? SIDES : [sides]);

function chosen({ site: { state, host } }: World, which: Which) {
  const machines = state.listed.flatMap((name) => host.machines.get(name) ?? []).filter(({ isLost }) => !isLost);
  return which === 'all' ? machines : machines.filter((_, at) => at === which % machines.length);
}

/** Each returns false if it cannot happen to this fleet now. */
const INCIDENTS = {
  /** Makes addresses of one replica lead to the next. */
  misdirect(world: World, which: number, sides: Sides) {
    const [[from], [to]] = [chosen(world, which), chosen(world, which + 1)];
    if (from === undefined || to === undefined || from === to) return false;
    return world.site.network.lead(from.name, sidesOf(sides), to.name);
  },
  /** Makes the admin address of one replica lead to all in turn. */
  balance(world: World, which: number) {
    for (const { name } of chosen(world, which)) world.site.network.balance(name, world.site.state.listed);
  },
  /** Makes every log longer than one page. */
  async fillLogs(world: World) {
    await Promise.all(chosen(world, 'all').map(({ name }) => world.oracle.fillLog(name, PAGE_BYTES)));
  },
  /** Makes addresses lead to a copy of a key directory from before the current root. */
  async serveOldCopy(world: World, which: Which, sides: Sides) {
    const { site, oracle } = world;
    if (site.state.copiedUnder >= (oracle.truth.root?.epoch ?? 0)) return false;
    for (const machine of chosen(world, which))
      site.network.lead(machine.name, sidesOf(sides), await site.host.serveCopy(site.copy, machine));
    return true;
  },
  async lose(world: World, which: Which, what: 'power' | 'disk' | 'machine') {
    const { host, state } = world.site;
    for (const machine of chosen(world, which)) {
      await (what === 'power' ? host.stop(machine.name) : host.wipe(machine.name));
      // No command can deploy an adopted machine again.
      machine.isLost = what === 'machine' || (what === 'disk' && state.adopted.includes(machine.name));
    }
  },
  async boot(world: World, which: number) {
    for (const { name } of chosen(world, which)) await world.site.host.boot(name);
  },
  async shiftClock(world: World, which: number, seconds: number) {
    for (const { name } of chosen(world, which)) await world.site.host.setClock(name, seconds);
  },
  shiftOwnClock({ site }: World, seconds: number) {
    site.state.shift = seconds;
  },
  /** Gives the newest backup the name that a fast clock would have given it. */
  postdateBackup({ site }: World) {
    const folder = dirname(String(site.backups.at(-1)));
    renameSync(
      folder,
      folder.replace(/\d{4}(?=-[^/]*$)/, (year) => String(Number(year) + 1)),
    );
  },
  stopPolicy: ({ site }: World) => site.policies.stop(),
  async ageCertificate({ site }: World) {
    if (!site.policies.useCertificate('ending')) return false;
    // A replica keeps the service's last answer for so long.
    return delay(PUBLIC_ANSWER_MS);
  },
  mountPolicyAlone: ({ site }: World) => site.policies.mount('file'),
  async startEnclave({ site, oracle }: World) {
    const enclave = new Enclave(site);
    await site.editPolicy(
      `allow --app-id ${ENCLAVE} --compose-hash ${enclave.imageHash} --os-image ${enclave.imageHash}`,
    );
    await enclave.renew();
    if (enclave.certifiers.size === 0) throw new Error('the enclave gets no certificate');
    oracle.enclave = enclave;
  },
  renewInEnclave: ({ oracle: { enclave } }: World) => enclave !== null && enclave.renew(),
  /** Allows a version everywhere, and revokes the oldest one only in the file that is served. */
  async revokeAtService(world: World) {
    const { site, oracle } = world;
    const version = oracle.truth.versions.find(({ appId, state }) => appId === PINNED && state === 'allowed');
    if (version === undefined) return false;
    await allowVersion(world, PINNED);
    await site.editPolicy(`revoke --compose-hash ${version.hash}`, [site.policies.served]);
    version.state = 'revoked';
    return true;
  },
  /** Gives the workstation an earlier version of the policy. */
  staleCopy({ site: { state, policies } }: World, age: 'last' | 'first') {
    const earlier = state.history.filter((policy) => !isDeepStrictEqual(policy, policies.inForce));
    const policy = earlier.at(age === 'last' ? -1 : 0);
    return policies.kind === 'copy' && policy !== undefined && policies.putBack(policy);
  },
  /** Adds an application by hand, and says nothing of its devices. */
  editByHand({ site }: World) {
    for (const path of site.policies.all) {
      const policy = readPolicy(path);
      writePolicy(path, { ...policy, apps: { ...policy.apps, [HAND_MADE]: { composeHashes: ['cc'.repeat(32)] } } });
    }
  },
  /** After the activation, an owner deploys a new version that pins the leaked root. */
  async deployWithLeakedPin(world: World) {
    await allowVersion(world, PINNED);
    await delay(PUBLIC_ANSWER_MS);
    await world.oracle.assertFirstPinIsRefused();
  },
  /** The policy then looks as it did right after a leak. */
  async revokeAll({ site, oracle }: World) {
    for (const version of oracle.truth.versions.filter((one) => one.appId === PINNED && one.state === 'allowed')) {
      await site.editPolicy(`revoke --compose-hash ${version.hash}`);
      version.state = 'revoked';
    }
  },
  /** Makes only half of the edit that a leak needs. */
  async raiseWithoutMark({ site, oracle }: World) {
    await site.editPolicy(`app-epoch --app-id ${PINNED} --to ${oracle.truth.appEpoch + 1} --fresh-disk`);
    await delay(PUBLIC_ANSWER_MS);
  },
  /** Takes the folder back to the time before the adoption. */
  forgetAdoption({ site }: World) {
    for (const folder of ['machines', 'audit']) rmSync(site.path(folder), { recursive: true, force: true });
  },
};

const TASKS = {
  status: (world: World) => pursue(world, 'status'),
  apply: (world: World) => pursue(world, 'apply'),
  backup: (world: World) => pursue(world, 'backup'),
  /** This command prints no findings. If it fails, the operator mends the address, and runs it once more. */
  async verifyLog(world: World, which: number) {
    const { site, oracle } = world;
    for (const { name } of chosen(world, which)) {
      const [folder, admin] = [site.path(`copy-of-${name}`), await site.network.address(name, 'admin')];
      const judge = oracle.watchCopy(name, folder);
      const verify = async () => {
        const options = ['--admin', `https://localhost:${admin}`, '--root-ca', 'kms-ca.pem'];
        const ended = await site.run(['audit', 'verify', folder, ...options], site.adminTokenFor(options.join(' ')));
        site.trace.push(`  audit verify ${name} -> ${ended.status}`);
        return ended;
      };
      if ((await verify()).status !== 0) {
        site.network.lead(name, SIDES, name);
        const { status, stdout, stderr } = await verify();
        if (status !== 0) throw new Error(`no progress: the log of ${name} does not verify:\n${stderr}${stdout}`);
      }
      judge();
    }
  },
  async addReplica(world: World) {
    await world.site.addReplicas(1);
    await pursue(world, 'apply');
  },
  async retire(world: World, which: number) {
    await world.site.removeReplicas(chosen(world, which).map(({ name }) => name));
    await pursue(world, 'apply');
    await shutDownRetired(world);
  },
  async upgrade(world: World) {
    const { site } = world;
    const { state } = site;
    state.outgoing = [...state.listed];
    state.head = state.head.replace(/(?<=sha256:)\w\w/, (digits) => String(Number(digits) + 1));
    await site.addReplicas(2);
    await pursue(world, 'apply');
    if (state.listed.some((name) => state.outgoing.includes(name))) {
      await site.removeReplicas(state.outgoing);
      await pursue(world, 'apply');
    }
    await shutDownRetired(world);
  },
  prepareRoot(world: World) {
    world.site.copyKeys();
    return pursue(world, 'rotate', { until: 'rotate --activate' });
  },
  activateRoot: (world: World) => pursue(world, 'rotate --activate'),
  /** Ends all stays. The application without a pin encrypts its data again. */
  async moveApplications({ site, oracle }: World) {
    await site.editPolicy('move --all --fresh-disk');
    // A replica shows the old root for some seconds more.
    await delay(3_000);
    await oracle.storeData();
  },
  rotateApp: (world: World) => pursue(world, `rotate --app ${PINNED} --to ${world.oracle.truth.appEpoch + 1}`),
  /** With `same number`, the operator copies the command of the last time. */
  async leakApp(world: World, number: 'next number' | 'same number') {
    const { oracle } = world;
    const to = Math.max(1, oracle.truth.appEpoch + (number === 'next number' ? 1 : 0));
    oracle.leakApplication();
    const without = await pursue(world, `rotate --leaked --app ${PINNED} --to ${to}`);
    await allowVersion(world, PINNED);
    await oracle.assertServing(world.site.state.listed.filter((name) => !without.has(name)));
  },
  /** A thief copies a key directory, and the operator goes on until the next root is made. */
  async leakRoot(world: World) {
    const { site, oracle } = world;
    site.copyKeys();
    oracle.leakRoot();
    await pursue(world, 'rotate --leaked', { until: 'rotate --leaked --activate' });
  },
  /** Gives each application a version that has had no leaked key. */
  async allowNewVersions(world: World) {
    for (const appId of [PINNED, UNPINNED])
      if (!world.oracle.truth.versions.some((one) => one.appId === appId && one.state === 'allowed'))
        await allowVersion(world, appId);
  },
  activateAfterLeak: (world: World) =>
    pursue(world, 'rotate --leaked --activate', { until: 'rotate --leaked --revoke' }),
  async revokeAfterLeak(world: World) {
    await TASKS.allowNewVersions(world);
    await pursue(world, 'rotate --leaked --revoke');
    await shutDownRetired(world);
    await world.oracle.storeData();
  },
};

async function shutDownRetired({ site }: World): Promise<void> {
  for (const name of site.recorded('retired')) await site.host.stop(name);
}

const STEPS = { ...INCIDENTS, ...TASKS, ...TEAM };
type Steps = typeof STEPS;

export const STEP_NAMES = Object.keys(STEPS);

export type Step = {
  [Name in keyof Steps]: Steps[Name] extends (world: World, ...given: infer Given) => unknown
    ? readonly [Name, ...Given]
    : never;
}[keyof Steps];

export async function take(world: World, step: Step): Promise<void> {
  const [[name, ...given], { site }] = [step, world];
  site.trace.push(JSON.stringify(step));
  site.state.history.push(site.policies.inForce);
  const result = await (STEPS[name] as (...all: unknown[]) => unknown)(world, ...given);
  if (result === false) site.trace.push('  cannot happen here');
  else world.note(name);
}
