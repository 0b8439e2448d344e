// One replica under two instances of a policy service, and an operator who pastes what `dstack fleet status` prints.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, onTestFinished } from 'vitest';
import { attestedPair, machineOf } from '../../../src/cli/dev/clients.ts';
import { allow, revoke } from '../../../src/cli/policy/command.ts';
import { loadPolicy } from '../../../src/cli/policy/edit.ts';
import { quoted } from '../../../src/cli/shell-word.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { DSTACK } from '../bin/command.ts';
import { restartableService } from '../kms/numbered-policy.ts';
import { tcpBalancer } from '../tcp-balancer.ts';
import { type ClientIdentity, TlsClient } from '../tls-client.ts';
import { APP, Operator, proofKeyOfApp } from './operator.ts';
import type { Practice } from './practice.ts';

const VERSIONS = { kept: 'a1'.repeat(32), first: 'b2'.repeat(32), second: 'c3'.repeat(32) };
type Version = keyof typeof VERSIONS;
const NAMES = Object.keys(VERSIONS) as Version[];
const SETTLED = { timeout: 60_000, interval: 200 };

/** The commands in a report. */
export const commandsIn = (report: string): string[] => report.match(/(?<=^ {4})[a-z].*/gm) ?? [];

/** It ends with the test. @param served what the instances read */
export async function restoredFleet(practice: Practice, served: string) {
  onTestFinished(() => practice.close());
  const { directory, workspace, policyFile } = practice;
  const operator = new Operator(practice);
  const instances = [await restartableService(served), await restartableService(served)];
  const balancer = await tcpBalancer((connection) => Number(new URL(String(instances[connection % 2]?.url)).port));
  operator.edit(/http:\/\/127\.0\.0\.1:\d+/, balancer);
  operator.edit(/^identity\..*/m, '');
  const identities = new Map<Version, ClientIdentity>();
  const call = (identity: ClientIdentity, method: string, message = {}) => {
    const client = new TlsClient(operator.portOf('a'), identity);
    return client
      .call(method, message)
      .then((answer) => answer.json())
      .finally(() => client.close());
  };
  /** The versions that get a key. */
  const getsKeys = async (): Promise<Version[]> => {
    const answers = await Promise.all(NAMES.map((name) => call(identities.get(name) ?? null, 'GetKey', { name: 'a' })));
    return NAMES.filter((_, at) => 'key' in (answers[at] ?? {}));
  };
  const health = () => Promise.all(instances.map(async ({ url }) => (await fetch(`${url}/health`)).json()));
  const editOf = (policy: string, composeHash: string) => ({ policy, json: true, appId: APP.appId, composeHash });
  const shell = (script: string) => {
    // A revocation is saved with status 4 while the replica gets no policy.
    const dstack = `dstack() { ${quoted(process.execPath)} ${quoted(DSTACK)} "$@" || [ $? = 4 ]; }`;
    return promisify(execFile)('sh', ['-ec', `${dstack}\n${script}`], { cwd: directory });
  };
  let images = 0;
  return {
    operator,
    shell,
    health,
    number: async (policy = policyFile) => (await loadPolicy(policy)).number,
    restart: (count = 2) => Promise.all(instances.slice(0, count).map((one) => one.restart(served))),
    revoke: (name: Version, policy = policyFile) => revoke(undefined, editOf(policy, VERSIONS[name])),
    allow: (name: Version, policy = policyFile) =>
      allow(undefined, { ...editOf(policy, VERSIONS[name]), osImage: [hex(workspace.image)] }),
    /** An edit that decides nothing. */
    edit: (policy = policyFile) =>
      allow(undefined, { policy, json: true, osImage: [String(++images).padStart(64, '0')] }),
    async allowAll() {
      for (const hash of Object.values(VERSIONS))
        await allow(undefined, { ...editOf(policyFile, hash), osImage: [hex(workspace.image)] });
    },
    /** Both instances and the replica have read the policy when this ends. */
    async serves(...names: Version[]) {
      await health();
      await expect.poll(getsKeys, SETTLED).toEqual(names);
    },
    async setUp() {
      practice.addReplicas('a');
      for (let round = 0; (await operator.start('apply')).status !== 0; round++) {
        expect(round, 'the rounds of `apply`').toBeLessThan(4);
        if (round === 0) await practice.deploy('a');
      }
      const { temp_ca_cert: cert, temp_ca_key: key } = await call(null, 'GetTempCaCert');
      for (const name of NAMES) {
        const machine = machineOf(workspace, { ...APP, composeHash: VERSIONS[name] });
        await machine.emitEvent?.('system-ready', new Uint8Array());
        identities.set(
          name,
          await attestedPair(machine, { cert: String(cert), key: String(key) }, proofKeyOfApp(practice)),
        );
      }
    },
    /** The report, which must have one problem and no other. */
    async report(): Promise<string> {
      const text = await operator.run('status', 1);
      expect(text.match(/^PROBLEM/gm), text).toHaveLength(1);
      return text;
    },
    log: (): string => practice.log('a'),
  };
}
