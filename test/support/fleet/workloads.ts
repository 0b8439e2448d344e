// The workloads that a practice fleet names in tables [app.<name>], and the keys that they get when they boot. Their
// hashes differ from run to run, so a test writes web#2 for the second version in the folder's records.
import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { attestedPair, machineOf } from '../../../src/cli/dev/clients.ts';
import type { Application } from '../../../src/cli/dev/workspace.ts';
import { versionName } from '../../../src/cli/fleet/apps/version-name.ts';
import { readApps } from '../../../src/cli/fleet/folder/apps.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { type ClientIdentity, TlsClient } from '../tls-client.ts';
import type { Operator } from './operator.ts';

export const KEY = /^[0-9a-f]{64}$/;

export class Workloads {
  readonly #operator: Operator;
  readonly #directory: string;

  constructor(operator: Operator) {
    this.#operator = operator;
    this.#directory = operator.practice.directory;
  }

  /** @param lines further lines of its table */
  add(name: string, ...lines: string[]): void {
    this.release(name, 1);
    // Simulated guests boot another OS image than simulated replicas.
    const settings = `production.os_images = ["${hex(this.#operator.practice.workspace.image)}"]\n`;
    writeFileSync(join(this.#directory, name, 'dstack-app.toml'), settings);
    const table = ['', `[app.${name}]`, `compose = "${name}/docker-compose.yaml"`, ...lines, ''];
    appendFileSync(this.#operator.practice.fleetFile, table.join('\n'));
  }

  /** Gives its Compose file the image with this number. */
  release(name: string, image: number): void {
    mkdirSync(join(this.#directory, name), { recursive: true });
    const text = `services:\n  main:\n    image: example.com/${name}@sha256:${String(image).repeat(64)}\n`;
    writeFileSync(join(this.#directory, name, 'docker-compose.yaml'), text);
  }

  /** Puts the name of each version in the place of its number. */
  named(text: string): string {
    return this.#names().reduce((all, [number, name]) => all.replaceAll(new RegExp(`${number}\\b`, 'g'), name), text);
  }

  /** The reverse of `named`. */
  numbered(text: string): string {
    return this.#names().reduce((all, [number, name]) => all.replaceAll(name, number), text);
  }

  #names(): [number: string, name: string][] {
    return [...readApps({ directory: this.#directory })].flatMap(([app, { versions }]) =>
      versions.map((version, at): [string, string] => [`${app}#${at + 1}`, versionName(app, version)]),
    );
  }

  /** Runs `dstack fleet …` with numbers for names, in the command and in its output. */
  async run(command: string, expected = 0): Promise<string> {
    return this.numbered(await this.#operator.run(this.named(command), expected));
  }

  /** Relative to the fleet's folder. */
  folderOf(version: string): string {
    return join('apps', ...this.named(version).split('@'));
  }

  /** What a guest measures that is deployed from the files of a version such as web#1. */
  identityOf(version: string): Application {
    const read = (file: string): Buffer => readFileSync(join(this.#directory, this.folderOf(version), file));
    const { appId } = JSON.parse(read('expect.json').toString()) as { appId: string };
    return { appId: appId.replace(/^0x/, ''), composeHash: hex(sha256(read('app-compose.json'))) };
  }

  /** The key that a booting guest gets from this replica, or the refusal. It sends no pin, so only the policy decides. */
  async key(version: string | Application, replica: string): Promise<string> {
    const call = async (identity: ClientIdentity, method: string, message = {}) => {
      const client = new TlsClient(this.#operator.portOf(replica), identity);
      return (await client.call(method, message).finally(() => client.close())).json();
    };
    const { temp_ca_cert: cert, temp_ca_key: key, error } = await call(null, 'GetTempCaCert');
    if (error !== undefined) return String(error);
    const app = typeof version === 'string' ? this.identityOf(version) : version;
    const guest = machineOf(this.#operator.practice.workspace, app);
    const answer = await call(await attestedPair(guest, { cert: String(cert), key: String(key) }), 'GetKey', {
      name: 'data',
    });
    return String(answer['key'] ?? answer['error']);
  }

  /** Waits until that replica follows the policy, and returns the key. */
  async expectKey(version: string | Application, replica: string): Promise<string> {
    let key = '';
    await expect.poll(async () => (key = await this.key(version, replica)), { interval: 500 }).toMatch(KEY);
    return key;
  }

  /** Waits until the policy's answer is that refusal, so that no other fault passes for one. */
  async expectRefusal(version: string | Application, replica: string, reason = /compose hash/i): Promise<void> {
    await expect.poll(() => this.key(version, replica), { interval: 500 }).toMatch(reason);
  }
}
