import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { parse, stringify } from 'smol-toml';
import { expect, it, onTestFinished } from 'vitest';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { computeKmsMeasurement } from '../../src/cli/fleet/machines/simulated-measurement.ts';
import { createWorkspace } from '../../src/cli/dev/workspace.ts';
import { mergeDocuments } from '../../src/lib/config/merge.ts';
import { startService } from '../support/bin/service.ts';
import { dotted } from '../support/documented-fleet.ts';
import { scratch } from '../support/native/addon.ts';
import { follow, type Shell } from '../support/page.ts';
import { simulatedVerdict } from '../support/simulated-verdict.ts';
import { TlsClient } from '../support/tls-client.ts';

const TRUST = '--collateral collateral.json --root tdx-root.pem';
const SERVING = 'serving the KMS over RA-TLS';

it('whoever follows the page has one root on KMSs that have joined, or come from a copy or a backup', async () => {
  const folder = await scratch();
  const read = (name: string): string => readFileSync(join(folder, name), 'utf8');
  const write = (name: string, text: string): void => writeFileSync(join(folder, name), text);
  const start = (name: string) => startService(['kms', '--config', `${name}.toml`], { cwd: folder });
  const root = (): string => JSON.parse(read('bootstrap.json')).k256_pubkey;
  const workspace = createWorkspace(folder, { kms: 12_001, agent: 8090 }, Date.now() / 1000);
  const { mrAggregated, osImageHash } = await computeKmsMeasurement(workspace);
  const { image, evidence, attestation } = parse(read('kms.toml'))['core'] as Record<string, object>;
  write('app-compose.json', 'dstack-node development KMS compose file');
  const holders = await Promise.all(
    ['alice', 'bob'].map(async (name) => {
      write(`${name}.key`, await generateIdentity());
      return { name, recipient: await identityToRecipient(read(`${name}.key`)) };
    }),
  );
  const listed = holders.map(({ name, recipient }) => `{ name = "${name}", recipient = "${recipient}" }`);
  const backup = `backup = { threshold = 2, holders = [${listed.join(', ')}] }`;

  const own: Record<string, string | (() => string)> = {
    ...simulatedVerdict(`${TRUST} --known-measurements images.json`),
    '<root public key>': root,
    '<SHA-256 of the token>': 'ab'.repeat(32),
  };
  for (const name of ['kms-a', 'kms-b', 'kms-c']) {
    const [port, head] = [await sparePort(), `[core]\ncert_dir = "${name}"`];
    const added = dotted({ onboard: { port }, admin: { address: '127.0.0.1', port: 0 }, image, evidence, attestation });
    own[head] = `rpc.port = ${port}\n${head}\n${added}${backup}`;
    own[`${name}.example.com:8000`] = `localhost:${port}`;
    own[`${name}.example.com`] = 'localhost';
  }
  const before = async (command: string, shell: Shell): Promise<void> => {
    if (command.includes('register-root')) {
      process.kill(Number(/\d+/.exec(read('kms-a/.lock'))?.[0]), 'SIGINT');
      await start('kms-a').logged(SERVING);
    } else if (command.includes('Onboard.Onboard')) {
      await start('kms-c').logged('serving Onboard');
      expect(await shell.run('dstack kms handover --minutes 10 --config kms-a.toml')).toMatchObject({ status: 0 });
    }
  };
  const env = { MR: mrAggregated, IMAGE: osImageHash };
  onTestFinished(await follow('docs/reference/kms-by-hand.md', { folder, env, own, before }));

  const configure = async (name: string, like: string): Promise<number> => {
    const port = await sparePort();
    const changes = { rpc: { port }, core: { cert_dir: name, onboard: { port, auto_bootstrap_domain: '127.0.0.1' } } };
    write(`${name}.toml`, stringify(mergeDocuments(parse(read(`${like}.toml`)), changes)));
    return port;
  };
  const run = async (command: string, status = 0): Promise<void> => {
    const { ended, log } = startService(command.split(' '), { cwd: folder });
    expect(await ended, log()).toBe(status);
  };
  const [copied, restored] = [await configure('kms-d', 'kms-a'), await configure('kms-e', 'kms-c')];
  await start('kms-d').logged(SERVING);
  await start('kms-e').logged('serving Onboard');
  await run('kms backup --config kms-b.toml --output backup.json');
  const restore = `kms restore 127.0.0.1:${restored} ${TRUST} --backup backup.json --expected-root ${root()} --measurement ${mrAggregated}`;
  await run(`${restore} --identity alice.key`, 1);
  await run(`${restore} --identity bob.key`);
  await run(`kms finish 127.0.0.1:${restored}`);
  for (const port of [copied, restored]) {
    const client = new TlsClient(port);
    onTestFinished(() => client.close());
    expect((await client.call('GetMeta')).json()).toMatchObject({ k256_pubkey: root() });
  }
  await run('kms drain --config kms-a.toml');
  await run('audit tail kms-a/audit');
}, 400_000);
