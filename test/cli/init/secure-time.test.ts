import { expect, it } from 'vitest';
import { IMAGE, newRoot, project, SOCKET } from '../../support/cli/project.ts';

const COMPOSE = `services: {web: {image: "${IMAGE}", volumes: ["${SOCKET}"]}}`;
const PRODUCTION = { rootCa: newRoot(), osImage: ['cd'.repeat(32)], force: true };

async function application() {
  const p = await project({ 'compose.yaml': COMPOSE });
  const initOn = (platforms: readonly string[], settings = '') => {
    p.write('dstack-app.toml', `${settings}\n[production]\nplatforms = ${JSON.stringify(platforms)}`);
    return p.init(PRODUCTION);
  };
  return { ...p, initOn };
}

it.each(['sev-snp', 'nitro-tpm'])('turns secure_time off for %s, and on again for TDX', async (platform) => {
  const p = await application();
  await p.initOn(['tdx']);
  const onTdx = p.read('app-compose.json');
  expect(p.members()).not.toHaveProperty('secure_time');
  await p.initOn([platform]);
  expect(p.members()['secure_time']).toBe(false);
  expect(await p.initOn([platform])).toMatchObject({ written: [], warnings: [] });
  await p.initOn(['tdx']);
  expect(p.read('app-compose.json')).toBe(onTdx);
});

it('requires a choice for TDX together with another platform', async () => {
  const p = await application();
  await expect(p.initOn(['tdx', 'sev-snp'])).rejects.toThrow('Set secure_time to true or false');
  expect(p.has('app-compose.json')).toBe(false);
  for (const value of [true, false]) {
    expect((await p.initOn(['tdx', 'sev-snp'], `secure_time = ${value}`)).warnings).toEqual([]);
    expect(p.members()['secure_time']).toBe(value);
  }
});

it('warns that secure_time never boots on AWS', async () => {
  const { warnings } = await (await application()).initOn(['nitro-tpm'], 'secure_time = true');
  expect(warnings).toEqual([expect.stringContaining('does not boot on nitro-tpm')]);
});

it('keeps the compose hash of a deployed file, until that file changes anyway', async () => {
  const p = await application();
  await p.initOn(['tdx']);
  p.write('expect.json', p.read('expect.json').replace('"tdx"', '"sev-snp"'));
  const warnings = [expect.stringContaining('set secure_time = false')];
  expect(await p.initOn(['sev-snp'])).toMatchObject({ written: [], warnings });
  expect(await p.initOn(['sev-snp'], 'public_logs = true')).toMatchObject({
    changes: expect.arrayContaining(['app-compose.json + secure_time false']),
    warnings: [],
  });
});
