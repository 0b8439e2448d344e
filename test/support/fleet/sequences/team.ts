// The steps in which others act beside the operator: a pipeline, a colleague, and whoever restores the policy.
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, vi } from 'vitest';
import { hex } from '../../../../src/lib/encoding/hex.ts';
import { PINNED } from './oracle.ts';
import { pursue, type World } from './pursue.ts';
import type { Finding } from './remedies.ts';
import type { Site } from './site.ts';

/** @returns the words of that `dstack policy` command */
export async function allowVersion({ site, oracle: { truth } }: World, appId: string, files?: readonly string[]) {
  const hash = String(10 + truth.versions.length).repeat(32);
  const command = `allow --app-id ${appId} --compose-hash ${hash} --os-image ${hex(site.workspace.image)}`;
  await site.editPolicy(command, files);
  truth.versions.push({ appId, hash, state: 'allowed' });
  return command;
}

export const TEAM = {
  /** A pipeline edits what is served. */
  async deploy(world: World) {
    const command = await allowVersion(world, PINNED, [world.site.policies.served]);
    // Its owners repeat it if the recovery from a restore undoes it.
    world.site.state.lostEdits?.push(command);
  },
  async deployDuring(world: World, command: 'apply' | 'backup') {
    if (command === 'apply') await world.site.addReplicas(1);
    const pipeline = async (): Promise<void> => {
      for (let count = 0; count < 3; count++, await delay(300)) await TEAM.deploy(world);
    };
    await Promise.all([pursue(world, command), pipeline()]);
  },
  /** After a leak, a pipeline that knows nothing of it runs its first job again. */
  async repeatFirstDeploy({ site, oracle }: World) {
    const words = ['policy', 'allow', '--app-id', PINNED, '--compose-hash', String(oracle.truth.versions[0]?.hash)];
    const { status } = await site.run([...words, '--policy', site.policies.served], '', site.copy);
    site.trace.push(`    ${words.join(' ')} -> ${status}`);
    expect(await oracle.servingRevoked(), 'a leaked version gets keys again').toEqual([]);
  },
  /** Edits that decide nothing, and raise the revision. */
  async raiseRevision({ site }: World, times: number) {
    for (let count = 0; count < times; count++) {
      const words = ['policy', 'allow', '--os-image', String(count).repeat(64), '--policy', site.policies.own];
      expect(await site.run(words)).toMatchObject({ status: 0 });
    }
  },
  shareFolder: ({ site }: World) => cpSync(site.folder, site.colleague, { recursive: true, preserveTimestamps: true }),
  /** The colleague's folder is outdated. They read no advice. */
  async actAsColleague({ site, oracle }: World, task: 'apply' | 'rotate') {
    for (const command of task === 'apply'
      ? ['apply', 'apply']
      : ['rotate', 'rotate', 'rotate --activate', 'rotate --activate']) {
      const { status } = await site.run(['fleet', ...command.split(' ')], site.state.token, site.colleague);
      site.trace.push(`  colleague: fleet ${command} -> ${status}`);
    }
    const retired = site.recorded('retired').map((name) => site.host.machines.get(name)?.measurement);
    expect(site.policies.inForce.kms?.mrAggregated?.filter((one) => retired.includes(one))).toEqual([]);
    await oracle.assertServing(site.state.listed);
  },
  /** A version is revoked, and the policy is restored from before that. */
  async restorePolicy(world: World, who: 'all see' | 'one misses') {
    const { site, oracle } = world;
    const { host, policies, state } = site;
    const version = oracle.truth.versions.find((one) => one.appId === PINNED && one.state === 'allowed');
    if (version === undefined) return false;
    const absent = who === 'one misses' ? state.listed.slice(1, 2) : [];
    const witnesses = state.listed.filter((name) => !absent.includes(name));
    for (const name of absent) await host.stop(name);
    const restore = policies.snapshot();
    const revocation = `revoke --compose-hash ${version.hash}`;
    const edits = [await allowVersion(world, PINNED), revocation];
    await site.editPolicy(revocation);
    version.state = 'revoked';
    const { revision } = policies.inForce;
    for (const name of witnesses) await vi.waitUntil(() => recorded(site, name) === revision, { timeout: 30_000 });

    await policies.stop();
    restore();
    state.lostEdits = edits;
    await policies.start();
    for (const name of absent) await host.boot(name);
    const { status, stdout } = await site.run(['fleet', 'status', '--json']);
    const findings: Finding[] = JSON.parse(stdout).findings;
    const named = findings.filter(({ code }) => code === 'REVISION_MISSED').map(({ subject }) => subject);
    expect({ status, named, servingRevoked: await oracle.servingRevoked() }, stdout).toEqual({
      status: 1,
      named: absent,
      servingRevoked: absent,
    });
    return true;
  },
};

/** The revision on a machine's disk. */
function recorded({ host }: Site, name: string): number {
  const { policyRevisions } = JSON.parse(readFileSync(join(host.keysOf(name), 'served-epochs.json'), 'utf8'));
  return Math.max(...Object.values<{ number: number }>(policyRevisions).map(({ number }) => number));
}
