import { expect, it } from 'vitest';
import { parseAppCompose } from '../../../src/guest-agent/app-compose.ts';
import { developmentShell } from '../../support/cli/development-shell.ts';
import { IMAGE, osImage, project } from '../../support/cli/project.ts';
import { ACCEPTED, verifyOn } from '../../support/cli/verify-files.ts';
import { capture, captureText } from '../../support/conformance.ts';

const COMPOSE = `services: {web: {image: '${IMAGE}', environment: [API_KEY, PORT]}}`;

it.each(['no-minimum', 'sealed-by-chip'])('accepts the SEV-SNP machine %s', async (name) => {
  const verify = verifyOn((file) => capture(`reports-0.3/snp/${file}`));
  expect(await verify({ file: `${name}.json`, roots: ['root.pem'], at: '1798362000' })).toMatchObject(ACCEPTED);
});

it('reads and keeps the key provider sev-snp', async () => {
  const text = captureText('reports-0.3/snp/app-compose.json');
  expect(parseAppCompose(Buffer.from(text)).keyProvider).toBe('sev-snp');
  const p = await project({ 'compose.yaml': COMPOSE, 'app-compose.json': text });
  await p.init({ osImage, force: true });
  expect(p.members()).toMatchObject({ key_provider: 'sev-snp', no_instance_id: true });
});

it('seals and opens only values that meet their rules', { timeout: 120_000 }, async () => {
  const text = captureText('reports-0.3/value-rules.app-compose.json').replace('"shop"', '"web"');
  const p = await project({ 'compose.yaml': COMPOSE, 'app-compose.json': text, '.env': 'API_KEY=abcd\nPORT=80' });
  const { allowed_envs } = p.members();
  const dstack = await developmentShell(p.folder);
  for (const command of ['init --force', 'env seal']) expect(dstack(command)).toMatchObject({ status: 0 });
  expect(p.members()).toMatchObject({ allowed_envs });
  const run = () => dstack('run --sealed-env .sealed-env printenv API_KEY PORT');
  expect(run().stdout).toBe('abcd\n80\n');

  const refusal = { status: 1, stdout: '', stderr: expect.stringContaining('breaks the rule "PORT: int(1..=1024)"') };
  p.write('.env', 'API_KEY=abcd\nPORT=99999');
  expect(dstack('env seal')).toMatchObject(refusal);
  p.write('lax.json', JSON.stringify({ ...p.members(), allowed_envs: ['API_KEY', 'PORT'] }));
  expect(dstack(`env seal --compose lax.json --app-id ${p.expected().appId}`).status).toBe(0);
  expect(run()).toMatchObject({ ...refusal, status: 2 });
});
