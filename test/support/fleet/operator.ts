// An operator at a practice fleet, and one application that calls it.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { expect } from 'vitest';
import { attestedPair, machineOf, OTHER_APPS } from '../../../src/cli/dev/clients.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { DSTACK } from '../bin/command.ts';
import { proofKeyIn } from '../kms/proofs.ts';
import { dstack } from '../bin/run-dstack.ts';
import { type ClientIdentity, TlsClient } from '../tls-client.ts';
import type { Practice } from './practice.ts';
import { isSampled } from '../sample.ts';
import { readMachines } from '../../../src/cli/fleet/folder/machines.ts';

export const APP = OTHER_APPS.otherApp;

export class Operator {
  readonly practice: Practice;
  env: Record<string, string> = {};
  #identity: ClientIdentity = null;
  #steps = 0;

  constructor(practice: Practice) {
    this.practice = practice;
  }

  /** Runs `dstack fleet …`. @param killAt asked about each line as it is printed */
  async start(command: string, killAt: (line: string) => boolean = () => false) {
    const env = { ...process.env, ...this.env };
    const child = spawn(process.execPath, [DSTACK, 'fleet', ...command.split(' ')], {
      cwd: this.practice.directory,
      env,
    });
    let text = '';
    for (const input of [child.stdout, child.stderr])
      createInterface({ input }).on('line', (line) => {
        text += `${line}\n`;
        if (!child.killed && killAt(line)) child.kill('SIGKILL');
      });
    const [status] = (await once(child, 'close')) as [number | null];
    return { status, text };
  }

  async run(command: string, expected = 0): Promise<string> {
    const { status, text } = await this.start(command);
    expect(status, `fleet ${command}\n${text}`).toBe(expected);
    return text;
  }

  /** Starts the command twice at once. Each run either yields to the other or ends as expected. Returns all output. */
  async runTwice(command: string, expected = 0): Promise<string> {
    const both = await Promise.all([this.start(command), this.start(command)]);
    const ran = both.filter(({ status, text }) => status !== 1 || !text.includes('another command is changing'));
    expect(new Set(ran.map(({ status }) => status)), JSON.stringify(both)).toEqual(new Set([expected]));
    return ran.map(({ text }) => text).join('');
  }

  /** Kills the command whenever it announces a step for the first time, until it ends by itself. Returns all output. */
  async runKilled(command: string, expected = 0): Promise<string> {
    const seen = new Set<string>();
    let all = '';
    for (;;) {
      const { status, text } = await this.start(command, (line) => {
        if (!/^[A-Z]\w+ing /.test(line) || seen.has(line)) return false;
        seen.add(line);
        return isSampled(`fleet step ${this.#steps++}`, 6);
      });
      all += text;
      if (status === null) continue;
      expect(status, `fleet ${command}\n${all}`).toBe(expected);
      return all;
    }
  }

  edit(from: string | RegExp, to: string): void {
    const text = readFileSync(this.practice.fleetFile, 'utf8');
    expect(text).toMatch(from);
    writeFileSync(this.practice.fleetFile, text.replace(from, to));
  }

  get policy() {
    return JSON.parse(readFileSync(this.practice.policyFile, 'utf8'));
  }

  async editPolicy(command: string): Promise<void> {
    const { status, stderr } = await dstack(['policy', ...command.split(' '), '--policy', this.practice.policyFile]);
    // A revocation is saved with status 4 while a replica is down.
    expect([0, 4], stderr).toContain(status);
  }

  allowApp(): Promise<void> {
    return this.editPolicy(
      `allow --app-id ${APP.appId} --compose-hash ${APP.composeHash} --os-image ${hex(this.practice.workspace.image)}`,
    );
  }

  /** Runs `dstack kms …` at the admin port of a replica that has the first token. */
  async administer(name: string, command: string): Promise<void> {
    const { directory } = this.practice;
    const admin = String(readMachines(this.practice).find((one) => one.name === name)?.admin);
    const args = ['kms', ...command.split(' '), '--admin', admin, '--root-ca', 'kms-ca.pem'];
    const token = readFileSync(`${directory}/secrets/admin-0.token`, 'utf8');
    const env = { ...process.env, DSTACK_KMS_ADMIN_TOKEN: token };
    await promisify(execFile)(process.execPath, [DSTACK, ...args], { cwd: directory, env });
  }

  portOf(name: string): number {
    return Number(new URL(String(readMachines(this.practice).find((one) => one.name === name)?.url)).port);
  }

  /** The key that the running application gets there, or the refusal. */
  async key(port: number, epochs = {}): Promise<string> {
    const call = (method: string, message = {}) => {
      const client = new TlsClient(port, this.#identity);
      return client
        .call(method, message)
        .then((answer) => answer.json())
        .finally(() => client.close());
    };
    if (this.#identity === null) {
      const { temp_ca_cert: cert, temp_ca_key: key } = await call('GetTempCaCert');
      const machine = machineOf(this.practice.workspace, APP);
      await machine.emitEvent?.('system-ready', new Uint8Array());
      this.#identity = await attestedPair(
        machine,
        { cert: String(cert), key: String(key) },
        proofKeyOfApp(this.practice),
      );
    }
    return call('GetKey', { name: 'a', ...epochs }).then(({ key, error }) => String(key ?? error), String);
  }
}

/** The proof key of `APP` under the first root, from the disk of any replica. */
export function proofKeyOfApp({ directory }: Practice) {
  const [nearest] = globSync(join(directory, 'disks/**/root-k256.key')).toSorted((a, b) => a.length - b.length);
  return proofKeyIn({ keys: dirname(String(nearest)) }, { appId: Buffer.from(APP.appId, 'hex') });
}
