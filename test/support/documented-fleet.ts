import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parse } from 'smol-toml';
import { expect, onTestFinished } from 'vitest';
import { type RunningService, startService } from './bin/service.ts';
import { createMachine } from './development-machine.ts';
import { post } from './kms/onboard-client.ts';
import { type Reader } from './page.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { TlsClient } from './tls-client.ts';

export interface DocumentedFleet extends Required<Pick<Reader, 'folder' | 'own'>> {
  /** The KMS that has the keys when the page begins. */
  readonly first: RunningService;
}

/**
 * For pages about several KMSs, called `kms-a` to `kms-d` there. All run on this computer, in one folder, with one
 * policy file.
 * @param name of the KMS that has keys when the page begins; its configuration and key directory are named for it
 * @param core more of its settings
 */
export async function documentedFleet(name: string, core: object = {}): Promise<DocumentedFleet> {
  const folder = mkdtempSync(join(tmpdir(), 'fleet-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const { settings, measurement, images } = await createMachine(join(folder, 'machine'));
  writeFileSync(
    join(folder, 'policy.json'),
    JSON.stringify({ osImages: images, kms: { mrAggregated: [measurement], allowAnyDevice: true }, apps: {} }),
  );
  const { image, evidence, attestation } = (parse(settings) as { core: Record<string, object> }).core;
  const platform = dotted({ image, evidence, attestation });
  const own: Record<string, string> = {};
  for (const kms of ['kms-a', 'kms-b', 'kms-c', 'kms-d']) {
    const place = { address: '127.0.0.1', port: await sparePort() };
    const start = `[core]\ncert_dir = "${kms}"\n`;
    own[start] = `${dotted({ rpc: place })}${start}${dotted({ onboard: place })}${platform}`;
    own[`${kms}.example.com:8000`] = `localhost:${place.port}`;
    own[`${kms}.example.com`] = 'localhost';
  }
  const start = `[core]\ncert_dir = "${name}"\n`;
  const policy = { type: 'file', file: { path: 'policy.json' } };
  writeFileSync(
    join(folder, `${name}.toml`),
    `${own[start]}${dotted({ onboard: { auto_bootstrap_domain: 'localhost' }, auth_api: policy, ...core })}`,
  );
  const first = startService(['kms', '--config', `${name}.toml`], { cwd: folder });
  await first.logged('serving the KMS over RA-TLS');
  const client = new TlsClient(Number(own[`${name}.example.com:8000`]?.split(':')[1]));
  own['<root public key>'] = String((await client.call('GetMeta')).json()['k256_pubkey']);
  client.close();
  return { folder, own, first };
}

/**
 * Starts one more KMS of the fleet, which is told once where to get the keys and so has no `core.join`.
 * @param core more of its settings
 */
export async function joinFleet(
  { folder, own }: Pick<DocumentedFleet, 'folder' | 'own'>,
  name: string,
  source: string,
  core: object = {},
): Promise<RunningService> {
  const settings = dotted({ auth_api: { type: 'file', file: { path: 'policy.json' } }, ...core });
  writeFileSync(join(folder, `${name}.toml`), `${own[`[core]\ncert_dir = "${name}"\n`]}${settings}`);
  const replica = startService(['kms', '--config', `${name}.toml`], { cwd: folder });
  await replica.logged('serving Onboard');
  expect(
    await startService(['kms', 'handover', '--minutes', '10', '--config', `${source}.toml`], { cwd: folder }).ended,
  ).toBe(0);
  const port = Number(String(own[`${name}.example.com:8000`]).split(':')[1]);
  const request = { source_url: `https://${own[`${source}.example.com:8000`]}`, domain: 'localhost' };
  expect(await post(port, 'Onboard', request)).toMatchObject({ status: 200 });
  await post(port, 'Finish', {});
  await replica.logged('serving the KMS over RA-TLS');
  return replica;
}

/** TOML in which every line has the whole path of its key, so that it fits into any table. */
export function dotted(value: object, path = ''): string {
  return Object.entries(value)
    .map(([key, inner]: [string, unknown]) =>
      typeof inner === 'object' && inner !== null && !Array.isArray(inner)
        ? dotted(inner, `${path}${key}.`)
        : `${path}${key} = ${inline(inner)}\n`,
    )
    .join('');
}

function inline(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(inline).join(', ')}]`;
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  return `{ ${dotted(value).trim().replaceAll('\n', ', ')} }`;
}
