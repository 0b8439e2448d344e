import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { dstack } from '../../support/bin/run-dstack.ts';
import { startKms } from '../../support/bin/kms.ts';
import { createWorkspace } from '../../support/development-kms.ts';
import { start, startSource, stopAll } from '../../support/kms/replicas.ts';

vi.setConfig({ testTimeout: 60_000 });
afterEach(stopAll);

type Result = readonly [status: number | null, output: string];

/** Runs `dstack kms …`; its output is all that it says. */
async function kms(...args: readonly string[]): Promise<Result> {
  const { status, stdout, stderr } = await dstack(['kms', ...args]);
  return [status, stdout.toString() + stderr];
}

describe('the commands for a running KMS', () => {
  it('find it by its configuration, and do what they say', async () => {
    const { configFile, workspace, client } = await startKms({}, { type: 'file' });
    const at = (command: string, ...args: readonly string[]): Promise<Result> =>
      kms(command, '-c', configFile, ...args);
    expect(await at('status')).toEqual([1, expect.stringMatching(/failed +policy .*cannot read .*policy.json/)]);
    writeFileSync(workspace.policyFile, '{}');
    expect(await at('status')).toEqual([0, expect.stringMatching(/KMS +serving, ready, v/)]);

    const appId = 'ab'.repeat(20);
    const entry = { composeHashes: ['cd'.repeat(32)], allowAnyDevice: true };
    writeFileSync(workspace.policyFile, JSON.stringify({ apps: { [appId]: entry } }));
    expect(await at('reload')).toEqual([
      0,
      expect.stringContaining(`policy file: + apps.${appId}.composeHashes ${'cd'.repeat(32)}\n`),
    ]);
    expect(await at('reload')).toEqual([0, 'Nothing has changed.\n']);
    const configured = JSON.parse(readFileSync(configFile, 'utf8')) as { readonly core: object };
    writeFileSync(configFile, JSON.stringify({ ...configured, core: { ...configured.core, site_name: 'x' } }));
    expect(await at('reload')).toEqual([1, 'needs a restart: core.site_name\n']);
    expect(await at('refused', 'abcd')).toEqual([1, expect.stringContaining('No such application')]);
    writeFileSync(workspace.policyFile, 'half a fi');
    const [status, output] = await at('reload', '--json');
    expect([status, JSON.parse(output)]).toEqual([
      1,
      { changes: [], need_restart: ['core.site_name'], problems: [expect.stringContaining('is not valid JSON')] },
    ]);

    await expect
      .poll(() => at('status'), { timeout: 30_000 })
      .toEqual([1, expect.stringMatching(/NOT READY[^]*failed +policy .*not valid JSON/)]);

    expect(await at('drain')).toEqual([0, expect.stringContaining('not ready any more')]);
    expect((await client.get('/ready')).status).toBe(503);
    expect(await at('status')).toEqual([1, expect.stringMatching(/failed +in service +taken out of service/)]);
    expect(await at('drain', '--undo')).toEqual([0, 'The KMS is back in service.\n']);
    expect(await at('handover', '--minutes', '5')).toEqual([0, expect.stringContaining('For 5 minutes')]);
  });

  it('say when there is none, or they cannot know where', async () => {
    expect(await kms('status', '--admin', 'unix:/nowhere.sock')).toEqual([3, expect.stringContaining('/nowhere.sock')]);
    expect(await kms('status', '-c', '/nowhere.toml')).toEqual([2, expect.stringContaining('/nowhere.toml')]);
    expect((await kms('handover', '--minutes', '61', '--admin', 'unix:/nowhere.sock'))[0]).toBe(2);
  });
});

describe('dstack kms check', () => {
  const withoutCollateral = (core: Record<string, unknown>) => ({
    ...(core['attestation'] as object),
    collateral_file: null,
    urls: { pccs: 'http://127.0.0.1:1' },
  });

  async function check(core: object): Promise<readonly [number | null, Readonly<Record<string, string>>]> {
    const file = join(createWorkspace().directory, 'kms.json');
    writeFileSync(file, JSON.stringify({ core }));
    const [status, output] = await kms('check', '-c', file, '--json');
    const { checks } = JSON.parse(output) as { readonly checks: readonly Readonly<Record<string, string>>[] };
    return [
      status,
      Object.fromEntries(
        checks.map((one) => [`${one['subject']} ${one['tried']}`, `${one['status']}: ${one['says']}`]),
      ),
    ];
  }

  it('names the folders that could not be written, and makes none', async () => {
    const { core, directory } = createWorkspace();
    const [file, missing] = [join(directory, 'file'), join(directory, 'missing/cache')];
    writeFileSync(file, '');
    const image = { download_url: 'https://127.0.0.1:1/{OS_IMAGE_HASH}', cache_dir: join(file, 'cache') };
    const attestation = { ...withoutCollateral(core), collateral_cache_dir: missing };
    const [, checks] = await check({ ...core, image, attestation, audit: { directory: file } });
    expect(Object.entries(checks).filter(([subject]) => subject.startsWith('core.'))).toEqual([
      [`core.image.cache_dir ${file}/cache/images`, expect.stringContaining(`warning: ${file} is not a folder, so `)],
      [`core.audit.directory ${file}`, expect.stringContaining('no key is released')],
    ]);
    expect(readdirSync(directory)).not.toContain('missing');
  });

  it('names each thing that a new replica would not find, and changes nothing', async () => {
    const { core, keys, policyFile } = createWorkspace();
    const source = await startSource();
    writeFileSync(
      policyFile,
      JSON.stringify({
        kms: { mrAggregated: ['ab'.repeat(32)], allowAnyDevice: true },
        osImages: ['cd'.repeat(32), 'ef'.repeat(32)],
      }),
    );
    const joining = {
      ...core,
      attestation: withoutCollateral(core),
      evidence: { source: 'agent', agent_address: 'unix:/nowhere.sock' },
      join: [source.url, 'https://127.0.0.1:1'],
      expected_root: source.root,
      onboard: { auto_bootstrap_domain: 'localhost' },
    };
    const [status, found] = await check(joining);
    expect(status).toBe(1);
    expect(found).toMatchObject({
      [`key directory ${keys}`]: 'ok: does not exist: the keys will come from a KMS of core.join',
      [`policy ${policyFile}`]: 'ok: 0 applications, 2 OS images, 1 KMSs',
      'collateral GET http://127.0.0.1:1/tdx/certification/v4/qe/identity':
        expect.stringMatching(/^failed: .*no answer/),
      'evidence guest agent at unix:/nowhere.sock': expect.stringMatching(/^failed: .*cannot be reached/),
      [`core.join ${source.url}`]: expect.stringContaining(`ok: has root ${source.root}, as it says`),
      'core.join https://127.0.0.1:1': expect.stringMatching(/^failed: .*ECONNREFUSED/),
    });
    expect(() => readdirSync(keys)).toThrow('ENOENT');
  });

  it('is content with a KMS that serves', async () => {
    const { workspace } = await startSource();
    const [status, found] = await check(workspace.core);
    expect([status, found[`key directory ${workspace.keys}`]]).toEqual([0, 'ok: has root keys']);
  });

  it('finds a volume that is not mounted, and a policy that forbids the KMS itself', async () => {
    const { workspace } = await start({ expected_root: `02${'ab'.repeat(32)}` });
    writeFileSync(workspace.policyFile, '{}');
    const [status, found] = await check({ ...workspace.core, expected_root: `02${'ab'.repeat(32)}` });
    expect([status, found[`key directory ${workspace.keys}`], found[`policy ${workspace.policyFile}`]]).toEqual([
      1,
      expect.stringMatching(/^failed: has no keys, but core.expected_root is set/),
      expect.stringMatching(/^failed: .*this KMS itself is not allowed to run/),
    ]);
  });
});
