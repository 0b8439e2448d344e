// The folder of docs/guides/cloud.md after its step 3, without a cloud. Its commands can describe machines, but deploy none.
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { onTestFinished } from 'vitest';
import { certificatePem } from '../../../src/lib/x509/pem.js';
import { DEVELOPMENT_GCP_PROJECT } from '../../../src/simulator/tpm/tpm-pki.js';
import { DSTACK } from '../bin/command.js';
import { filled } from '../deploy/filled-template.js';
import { certificate, extension, testKey } from '../mini-ca.js';
import { blocksOf, examplesOf } from '../page.js';

const ROOT = resolve(import.meta.dirname, '../../..');
export const GCP = 'docs/guides/gcp.md';
export const API_KEYS = { A_KEY: 'secret-of-a', B_KEY: 'secret_of/b+=', C_KEY: 'secret.of~c' };

const SETTINGS = `DOMAIN=example.com PROJECT=${DEVELOPMENT_GCP_PROJECT} OS_IMAGE=dstack-cloud-0.6.0 REPLICAS='kms-1 kms-2'
KMS_IMAGE=registry.example.com/dstack-kms@sha256:${'d1'.repeat(32)}
dstack() { '${process.execPath}' '${DSTACK}' "$@"; }
dstack-cloud() { '${process.execPath}' '${ROOT}/test/support/machine/cloud/laptop/dstack-cloud.ts' "$@"; }
. ./functions.sh
`;

function providers(): Record<string, string> {
  const notAfter = Math.floor(Date.now() / 1000) + 3650 * 86_400;
  const entries = [...'ABC'].flatMap((name) => {
    const ca = certificate({
      subject: `CA ${name}`,
      key: testKey(`CA ${name}`),
      notAfter,
      extensions: [extension.ca()],
    });
    return [
      [`<provider ${name}>`, `${name.toLowerCase()}.example`],
      [`<root CAs of provider ${name}>`, certificatePem(ca.der)],
    ];
  });
  return Object.fromEntries(entries) as Record<string, string>;
}

export class Workstation {
  readonly folder = mkdtempSync(join(tmpdir(), 'cloud-'));

  /** It ends with the test. @param own more placeholders of kms.toml, with their values */
  constructor(own: Readonly<Record<string, string>> = {}) {
    onTestFinished(() => rmSync(this.folder, { recursive: true }));
    cpSync(join(ROOT, 'deploy/gcp'), this.folder, { recursive: true });
    const values = {
      ...providers(),
      '<project number>': String(DEVELOPMENT_GCP_PROJECT),
      '<domain>': 'example.com',
      '<address of DstackKms>': `0x${'c0'.repeat(20)}`,
      ...own,
    };
    this.write('kms.toml', filled(this.read('kms.toml'), values));
    this.write('settings.sh', SETTINGS);
    this.write('.config/dstack-cloud/config.json', JSON.stringify({ image_search_paths: ['~'] }));
  }

  path(name: string): string {
    return join(this.folder, name);
  }

  read(name: string): string {
    return readFileSync(this.path(name), 'utf8');
  }

  write(name: string, content: string | Uint8Array): void {
    mkdirSync(dirname(this.path(name)), { recursive: true });
    writeFileSync(this.path(name), content);
  }

  /** In a new terminal. Rejects if the commands fail. */
  async run(commands: string): Promise<string> {
    const env = { ...process.env, ...API_KEYS, HOME: this.folder, TMPDIR: this.folder };
    const script = `set -o pipefail; . ./settings.sh; ${commands}`;
    return (await promisify(execFile)('bash', ['--norc', '-c', script], { cwd: this.folder, env })).stdout;
  }

  /** Runs one block of the page on Google Cloud. @param index among the blocks below that heading */
  follow(heading: string, index = 0): Promise<string> {
    const commands = blocksOf(GCP, heading)
      .slice(index, index + 1)
      .flatMap(examplesOf);
    return this.run(commands.map(({ command }) => command).join(' &&\n'));
  }
}
