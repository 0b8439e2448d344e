import { execFile, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createAgentDirectory } from '../support/agent-directory.ts';
import { createWorkspace, SEED } from '../support/development-kms.ts';
import { Replica } from '../support/kms/replica.ts';
import { serveEntry } from '../support/native/tsm-entry.ts';
import { call, startAgent } from '../support/running-agent.ts';
import { TlsClient } from '../support/tls-client.ts';

// The lean builds off the path of the guides, which the other files follow with them. scripts/test-machine.ts makes the builds.

const BUILD = join(import.meta.dirname, '../../build');
const KMS = join(BUILD, 'kms-lean/usr/bin/dstack');
const AGENT = join(BUILD, 'image/bin/dstack-guest-agent');
const REMEDY = 'which this lean build does not have: use the build without --lean';

function run(program: string, ...args: string[]): { readonly status: number | null; readonly text: string } {
  const { status, stdout, stderr } = spawnSync(program, args, { encoding: 'utf8', timeout: 30_000 });
  return { status, text: stdout + stderr };
}

describe('the lean agent', () => {
  it.each(['development', 'fixture'])('refuses the platform %s, and says why', (platform) => {
    const directory = createAgentDirectory();
    onTestFinished(() => directory.remove());
    const simulator = platform === 'fixture' ? { attestation_file: directory.keysFile } : {};
    const { status, text } = run(AGENT, '-c', directory.configFile({ default: { core: { platform, simulator } } }));
    expect(text).toContain(`needs the simulator, ${REMEDY}`);
    expect(status).toBe(1);
  });
});

describe('the lean KMS', () => {
  it('refuses simulated evidence at its start and in both checks, and says why', async () => {
    const workspace = createWorkspace();
    writeFileSync(workspace.policyFile, '{}');
    const kms = await new Replica({ workspace }).spawn({ program: [KMS] });
    const file = join(workspace.directory, 'config.json');
    const refusal = { status: 1, text: expect.stringContaining(`needs the simulator, ${REMEDY}`) as string };
    expect(kms).toMatchObject(refusal);
    expect(run(KMS, 'config', 'check', 'kms', file)).toEqual(refusal);
    expect(run(KMS, 'kms', 'check', '--config', file)).toEqual(refusal);
    for (const service of ['agent', 'verifier'])
      expect(run(KMS, 'config', 'check', service, workspace.policyFile).text).toContain(
        `needs the ${service}, ${REMEDY}`,
      );
  });

  it('makes its keys beside an agent, and its own commands check, back up and audit it', async () => {
    const { directory: agent } = await startAgent(
      {},
      { default: { core: { simulator: { mock_attestation_seed: SEED.toString('hex') } } } },
    );
    const workspace = createWorkspace();
    const at = (name: string): string => join(workspace.directory, name);
    const identities = [await generateIdentity(), await generateIdentity()] as const;
    const holders = await Promise.all(
      identities.map(async (identity, n) => ({ name: `holder-${n}`, recipient: await identityToRecipient(identity) })),
    );
    writeFileSync(at('holder.key'), identities[0], { mode: 0o600 });
    const { json: info } = await call(agent.dstackSock, 'http://agent/Info');
    const allowed = { mrAggregated: [info['mr_aggregated']], allowAnyDevice: true };
    writeFileSync(workspace.policyFile, JSON.stringify({ osImages: [info['os_image_hash']], kms: allowed }));
    const core = {
      evidence: { source: 'agent', agent_address: `unix:${agent.dstackSock}` },
      image: { verify: false },
      onboard: { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' },
      backup: { threshold: 2, holders },
    };
    const kms = await new Replica({ workspace, core }).spawn({ program: [KMS] });
    expect(kms.text).toBe('');
    // Not `run`: the agent answers in this process.
    const dstack = async (...args: string[]): Promise<string> => (await promisify(execFile)(KMS, args)).stdout;
    const config = ['--config', at('config.json')];
    expect(await dstack('config', 'check', 'kms', at('config.json'))).toMatch(/^OK/);
    expect(await dstack('kms', 'check', ...config)).toMatch(/ok +evidence +guest agent/);
    expect(await dstack('kms', 'status', ...config)).toContain('ready');
    await dstack('kms', 'backup', ...config, '--output', at('backup.json'));
    const client = new TlsClient(kms.port ?? 0);
    onTestFinished(() => client.close());
    const root = ['--expected-root', String((await client.call('GetMeta')).json()['k256_pubkey'])];
    const opened = await dstack('kms', 'verify-backup', at('backup.json'), ...root, '--identity', at('holder.key'));
    expect(opened).toContain('holder-0');
    expect(await dstack('audit', 'tail', join(workspace.keys, 'audit'))).toMatch(/backup/i);
    await dstack('audit', 'verify', join(workspace.keys, 'audit'));
  });

  it('finds the device drivers that it loads on demand', async () => {
    const workspace = createWorkspace();
    writeFileSync(workspace.policyFile, '{}');
    const before = `export DCAP_TDX_QUOTE_CONFIGFS_PATH='${await serveEntry()}'`;
    const kms = await new Replica({ workspace, core: { evidence: { source: 'device' } } }).spawn({
      program: [KMS],
      before,
    });
    expect(kms).toMatchObject({ text: '', port: expect.any(Number) as number });
  });

  it.each([
    ['run -- true', 'This lean build has only kms, policy, audit and config.'],
    ['config check agent', `needs the agent, ${REMEDY}`],
    ['config check verifier', `needs the verifier, ${REMEDY}`],
  ])('says that it lacks `dstack %s`', (command, reason) => {
    expect(run(KMS, ...command.split(' '))).toEqual({ status: 2, text: expect.stringContaining(reason) as string });
  });

  it.each(['kms', 'policy', 'audit'])('has `dstack %s` as the other build has it', (command) => {
    const help = run(KMS, command, '--help');
    expect(help.status).toBe(0);
    expect(help).toEqual(run(join(BUILD, 'kms/usr/bin/dstack'), command, '--help'));
  });

  it('edits a policy file', () => {
    const { policyFile } = createWorkspace();
    writeFileSync(policyFile, '{}');
    expect(run(KMS, 'policy', 'allow', '--os-image', 'ab'.repeat(32), '--policy', policyFile).status).toBe(0);
    expect(readFileSync(policyFile, 'utf8')).toContain('ab'.repeat(32));
  });
});

interface Component {
  readonly type: string;
  readonly name: string;
  readonly purl?: string;
  readonly hashes: readonly [{ readonly content: string }];
}

const componentsOf = (file: string): readonly Component[] =>
  (JSON.parse(readFileSync(join(BUILD, file), 'utf8')) as { components: Component[] }).components;

describe.each([
  ['agent-lean', 'image', 'dstack-guest-agent'],
  ['kms-lean', 'kms-lean/usr', 'dstack'],
  ['kms', 'kms/usr', 'dstack'],
  ['verifier', 'verifier/usr', 'dstack-verifier'],
])('the bill of materials of %s', (build, folder, program) => {
  const inside = (): readonly Component[] => componentsOf(`${folder}/lib/dstack/sbom.cdx.json`);
  const named = (type: string): readonly Component[] => inside().filter((component) => component.type === type);

  it('names Node, and the packages of the committed list', () => {
    const { text } = run(join(BUILD, folder, 'lib/dstack/node'), '--version');
    expect(named('application')).toMatchObject([{ name: 'node', version: text.trim().slice(1) }]);
    const listed = readFileSync(join(BUILD, `../deploy/packages/${build}.txt`), 'utf8');
    expect(named('library').map(({ name }) => name)).toEqual(listed.trimEnd().split('\n'));
  });

  it('has the hash of each program and addon', () => {
    expect(named('file').map(({ name }) => name)).toEqual([
      `bin/${program}`,
      'lib/dstack/libatomic.so.1',
      'lib/dstack/node',
      expect.stringMatching(/^lib\/dstack\/node_modules\/secp256k1\/.*\.node$/),
      `lib/dstack/prebuilds/linux-${process.arch}/dstack_native.node`,
    ]);
    for (const { name, hashes } of named('file')) {
      const bytes = readFileSync(join(BUILD, folder, name));
      expect(hashes[0].content, name).toBe(createHash('sha256').update(bytes).digest('hex'));
    }
  });
});

it.each(['kms-lean', 'kms', 'verifier'])('the bill beside the archive of %s adds the base image', (build) => {
  const beside = componentsOf(`dstack-${build}.cdx.json`);
  const base = beside.filter(({ type, purl }) => type === 'operating-system' || purl?.startsWith('pkg:deb/'));
  expect(base.map(({ name }) => name)).toEqual(['debian', 'libc6', 'libgcc-s1', 'libstdc++6']);
  expect(beside.filter((one) => !base.includes(one))).toEqual(componentsOf(`${build}/usr/lib/dstack/sbom.cdx.json`));
});
