import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { it, onTestFinished, vi } from 'vitest';
import { createMachine } from '../support/development-machine.ts';
import { blocksOf, follow } from '../support/page.ts';

vi.setConfig({ testTimeout: 120_000 });

const PAGE = 'docs/guides/migrating-from-upstream.md';
/** Written by an existing KMS. */
const KEYS = fileURLToPath(new URL('../vectors/kms/dir', import.meta.url));

/** The parts of the shipped kms.toml that a KMS without a container has. */
const existing = (etc: string): string => `
[default]
workers = 8
ident = "dstack KMS"

[core]
cert_dir = "${etc}/kms/certs"
subject_postfix = ".dstack"
expected_root = "0219ae2dfdccae127d6c10f16b8f00e58e628cee8f5bf4d219f39094af684309b6"

[core.auth_api]
type = "file"
file.path = "${etc}/kms/policy.json"

[rpc.tls]
key = "${etc}/kms/certs/rpc.key"
certs = "${etc}/kms/certs/rpc.crt"
`;

it('the keys and configuration files of the existing services work', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'move-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const etc = join(folder, 'etc');
  for (const service of ['kms', 'dstack']) mkdirSync(join(etc, service), { recursive: true });
  cpSync(KEYS, join(etc, 'kms/certs'), { recursive: true });
  const { port, settings, measurement, images } = await createMachine(join(folder, 'machine'));
  writeFileSync(join(etc, 'kms/kms.toml'), existing(etc) + settings);
  writeFileSync(
    join(etc, 'kms/policy.json'),
    JSON.stringify({ osImages: images, kms: { mrAggregated: [measurement], allowAnyDevice: true }, apps: {} }),
  );
  const agent = blocksOf(PAGE).find(({ language }) => language === 'toml');
  writeFileSync(join(etc, 'dstack/dstack.toml'), `[default]\nworkers = 8\n\n${agent?.text}`);

  const stop = await follow(PAGE, { folder, own: { '/etc/': `${etc}/`, 'localhost:8000': `localhost:${port}` } });
  await stop();
});
