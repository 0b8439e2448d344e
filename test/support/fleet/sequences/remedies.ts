// Carries out the remedies that name no command. None of them looks at the text of a finding.
import { readFileSync, rmSync } from 'node:fs';
import { resolve } from 'node:path';
import { aggregatedMeasurement } from '../../../../src/attestation/wire/aggregated-measurement.ts';
import { hex } from '../../../../src/lib/encoding/hex.ts';
import { SIDES } from './network.ts';
import { HAND_MADE, readPolicy, writePolicy } from './policies.ts';
import type { Site } from './site.ts';

export interface Finding {
  readonly code: string;
  readonly subject: string;
  readonly remedy: string;
  readonly command?: string;
}

export interface Errand {
  readonly site: Site;
  /** The arguments of `dstack fleet` that gave the finding. */
  readonly words: readonly string[];
  readonly without: Set<string>;
}

type Remedy = (errand: Errand, finding: Finding) => Promise<unknown> | unknown;

export const REMEDIES: Readonly<Record<string, Remedy>> = {
  async start({ site, without }, { subject }) {
    const { host, network } = site;
    if (host.machines.get(subject)?.isLost) return without.add(subject);
    if (!host.machines.has(subject)) {
      host.install(subject, site.path('machines', subject));
      // A stand-in takes over the addresses of a lost machine.
      const owner = network.ownerOf(site.recordOf(subject).url);
      if (owner !== subject) network.lead(owner, SIDES, subject);
    }
    return host.isRunning(subject) || host.boot(subject);
  },
  without: ({ without }, { subject }) => without.add(subject),
  async wipe({ site: { host } }, { subject }) {
    await host.wipe(subject);
    await host.boot(subject);
  },
  async restore(errand, finding) {
    if (errand.site.kind.policy === 'foreign') await POLICY_EDITS['ALLOW_KMS']?.(errand, finding);
    errand.site.policies.merge();
    await restore(errand.site, finding.subject);
  },
  /** If two entries are one machine, a command cannot know which of them leads astray. */
  'mend-address'({ site: { network, host } }, { code, subject }) {
    const twins = [...host.machines.keys()].filter((name) => network.machineAt(name, 'url') === subject);
    for (const name of code === 'SAME_MACHINE' ? [subject, ...twins] : [subject]) network.lead(name, SIDES, name);
  },
  async 'set-clock'({ site: { host, state } }, { subject }) {
    if (host.machines.get(subject)?.shift) await host.setClock(subject, 0);
    else state.shift = 0;
  },
  'start-policy': ({ site: { policies } }) => (policies.isMountedAlone ? policies.mount('folder') : policies.start()),
  'merge-policy': ({ site }) => site.policies.merge(),
  async 'deliver-policy'({ site }) {
    site.policies.deliver();
    await repeatLostEdits(site);
  },
  async 'recover-policy'({ site }, { command = '' }) {
    await repeatLostEdits(site);
    await site.editPolicy(/renumber --after \d+/.exec(command)?.[0] ?? '');
  },
  'change-policy': (errand, finding) => POLICY_EDITS[finding.code]?.(errand, finding),
  /** After a replica's warning, the operator looks its alarms and the policy service over. */
  async inspect({ site, words, without }, { code, subject }) {
    const { policies } = site;
    // Nobody has the missing records of a retired machine.
    const isLogLost = ['LOG_INCOMPLETE', 'NOT_CHECKED'].includes(code) && site.recorded('retired').includes(subject);
    if (isLogLost && words[0] === 'status') without.add(subject);
    if (code === 'VERSIONS_UNKNOWN') {
      rmSync(resolve(site.folder, subject));
      site.state.acknowledged++;
    }
    if (code === 'WARNING' && subject !== '') await acknowledgeLostLogs(site, subject);
    if (code === 'POLICY_MISTAKE' || (code === 'WARNING' && policies.kind === 'foreign')) removeHandMade(site);
    if (code === 'WARNING' && policies.certificateEndsSoon) policies.useCertificate('lasting');
  },
  'add-replicas': ({ site }) => site.addReplicas(1),
  'remove-replica': ({ site }, { subject }) => site.removeReplicas([subject]),
  async 'replace-replicas'({ site }) {
    await site.removeReplicas(site.state.listed);
    await site.addReplicas(Math.min(site.kind.replicas, 2));
  },
};

const POLICY_EDITS: Readonly<Record<string, Remedy>> = {
  async ALLOW_KMS({ site }, { subject }) {
    const { measurement, osImage } = site.recordOf(subject);
    if (!isAllowed(site, measurement))
      await site.editPolicy(`allow-kms --measurement ${measurement} --os-image ${osImage}`);
  },
  async REMOVE_KMS({ site }, { subject }) {
    const measurement = String(site.host.machines.get(subject)?.measurement);
    if (isAllowed(site, measurement)) await site.editPolicy(`revoke-kms --measurement ${measurement}`);
  },
  async REGISTER_ROOT({ site }) {
    const epoch = registered(site);
    if (site.rootFiles[epoch] === undefined) return;
    await site.editPolicy(registration(site, epoch, site.policies.inForce.kms?.mrAggregated ?? []));
  },
  ACTIVATE_ROOT: ({ site }) =>
    isPending(site) && site.editPolicy(`activate-root --root-epoch ${registered(site) - 1} --fresh-disk`),
  /** With a subject, it is about a new app epoch, for which the owner chooses fresh disks. */
  APPLICATIONS_STRANDED: ({ site, words }, { subject }) =>
    subject === ''
      ? letStay(site)
      : site.editPolicy(`app-epoch --app-id ${subject} --to ${words[words.indexOf('--to') + 1]} --fresh-disk`),
  APPLICATIONS_UNKNOWN: ({ site }) => letStay(site),
  APPLICATIONS_ON_LEAKED_ROOT: ({ site }) => site.editPolicy('move --all --fresh-disk'),
};

/** The maker of a root may be lost and revoked before the operator gets to this step. */
function registration(site: Site, epoch: number, listed: readonly (string | undefined)[]): string {
  const file = String(site.rootFiles[epoch]);
  const command = `register-root ${file} --root-epoch ${epoch}`;
  const { attestation = '' } = JSON.parse(readFileSync(resolve(site.folder, file), 'utf8'));
  const isListed = listed.includes(hex(aggregatedMeasurement(Buffer.from(attestation, 'hex'))));
  return `${command} ${isListed ? '--config fleet.toml' : '--insecure-unverified'}`;
}

async function repeatLostEdits(site: Site): Promise<void> {
  for (const edit of site.state.lostEdits ?? []) await site.editPolicy(edit);
  site.state.lostEdits = null;
}

const letStay = (site: Site) => isPending(site) && site.editPolicy('stay');

/** A peer that has lost its disk has begun another log. */
async function acknowledgeLostLogs(site: Site, name: string): Promise<void> {
  const admin = `https://localhost:${await site.network.address(name, 'admin')}`;
  const acknowledge = (...words: string[]) =>
    site.run(['kms', 'acknowledge', ...words, '--admin', admin, '--root-ca', 'kms-ca.pem'], site.adminTokenFor(admin));
  const { alarms = [] }: { alarms?: { log: string }[] } = JSON.parse((await acknowledge('--json')).stdout);
  for (const { log } of alarms) if ((await acknowledge('--alarm', log)).status === 0) site.state.acknowledged++;
}

function removeHandMade({ policies }: Site): void {
  for (const path of policies.all) {
    const policy = readPolicy(path);
    delete policy.apps?.[HAND_MADE];
    writePolicy(path, policy);
  }
}

const registered = ({ policies }: Site): number => policies.inForce.rootEpochs?.length ?? 0;
const isPending = (site: Site): boolean => registered(site) - 1 > (site.policies.inForce.currentRootEpoch ?? 0);
const isAllowed = ({ policies }: Site, measurement: string): boolean =>
  policies.inForce.kms?.mrAggregated?.includes(measurement) === true;

/** The steps of docs/guides/disaster-recovery.md. A refusal leaves the machine as it was. */
async function restore(site: Site, name: string): Promise<void> {
  const backup = site.backups.at(-1);
  if (backup === undefined || !site.host.isRunning(name)) return;
  const address = new URL(site.recordOf(name).url).host;
  const options = Object.entries({
    '--backup': backup,
    '--expected-root': JSON.parse(readFileSync(backup, 'utf8')).roots.at(-1).k256Pubkey,
    '--measurement': String(site.host.machines.get(name)?.measurement),
    '--collateral': 'collateral.json',
    '--root': 'tdx-root.pem',
  }).flat();
  const kms = async (...args: string[]): Promise<boolean> => {
    const { status, stderr } = await site.run(['kms', ...args]);
    site.trace.push(`    kms ${args[0]} ${name} -> ${status} ${stderr.trim()}`);
    return status === 0;
  };
  await kms('restore', address, ...options, '--identity', 'holders/alice.key');
  if (await kms('restore', address, ...options, '--identity', 'holders/bob.key')) await kms('finish', address);
}
