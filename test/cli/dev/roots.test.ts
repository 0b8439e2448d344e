// The root that `dstack init` and `dstack dev --compose` pin, in the folders that rotations and leaks leave behind.
import { randomBytes, X509Certificate } from 'node:crypto';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { rootCertificates } from 'node:tls';
import { describe, expect, it } from 'vitest';
import { systemRoot } from '../../../src/cli/dev/bootstrap.ts';
import { builtInPin, warnOfLeakedPin } from '../../../src/cli/dev/bring-up.ts';
import { deploy } from '../../../src/cli/dev/compose-application.ts';
import { stepToKeys } from '../../../src/cli/dev/next-steps.ts';
import { createWorkspace, writeApplication } from '../../../src/cli/dev/workspace.ts';
import { sealFile } from '../../../src/cli/env/seal.ts';
import { shellWord } from '../../../src/cli/shell-word.ts';
import { withLeakMark } from '../../../src/kms/keys/leak-mark.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { IMAGE, newRoot, osImage, project } from '../../support/cli/project.ts';
import { NOW } from '../../support/signed-collateral.ts';

const isP256 = (pem: string) => new X509Certificate(pem).publicKey.asymmetricKeyDetails?.namedCurve === 'prime256v1';
const CERTIFICATES = rootCertificates.filter(isP256).slice(0, 3);
const PINS = CERTIFICATES.map((pem) => hex(new X509Certificate(pem).publicKey.export({ type: 'spki', format: 'der' })));
const [FIRST = '', SECOND = '', THIRD = ''] = PINS;

/** There are three roots. `afterLeak` is the epoch that follows a leak. */
interface History {
  readonly served: number;
  readonly afterLeak?: number;
}

type Write = (name: string, content: string | Uint8Array) => void;
const json = (fields: object) => JSON.stringify({ version: 1, ...fields });

const FOLDERS = {
  'a single KMS'(write: Write, { served, afterLeak }: History) {
    for (const [epoch, pem] of CERTIFICATES.entries()) {
      const folder = epoch === 2 ? 'kms-keys' : `kms-keys/epochs/${epoch}`;
      write(`${folder}/root-ca.crt`, pem);
      write(`${folder}/root-k256.key`, epoch === afterLeak ? withLeakMark(randomBytes(32)) : randomBytes(32));
    }
    write('kms-keys/served-epochs.json', json({ rootEpoch: served }));
  },
  'a fleet'(write: Write, { served, afterLeak }: History) {
    write('kms-keys/epochs/0/root-ca.crt', CERTIFICATES[0] ?? '');
    for (const [epoch, pem] of CERTIFICATES.entries()) {
      write(`roots/${epoch}.json`, json({ ca_pubkey: PINS[epoch] }));
      if (epoch <= served) write(`roots/${epoch}.pem`, pem);
    }
    if (afterLeak === undefined) return;
    write(`secrets/admin-${afterLeak}.token`, 'token');
    write('machines/new/machine.json', json({ tokenHash: hex(sha256('token')) }));
  },
};

describe.each(Object.entries(FOLDERS))('with %s', (_, writeFolder) => {
  async function prepared(history: History) {
    const p = await project({ 'compose.yaml': `services: {web: {image: ${IMAGE}, environment: [TOKEN]}}` });
    const workspace = createWorkspace(p.at('system'), { kms: 0, agent: 0 }, NOW);
    p.enterDevelopment(hex(sha256('development image')), FIRST);
    const write: Write = (name, content) => {
      const path = join(workspace.directory, name);
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, content);
    };
    writeFolder(write, history);
    const run = (file: string) => {
      const said: string[] = [];
      const app = deploy(workspace, p.at(file), 0, undefined, (line) => said.push(line));
      const { compose } = app;
      return { app, text: compose.text, pin: hex(compose.keyProviderId), said };
    };
    return { ...p, workspace, write, run };
  }

  it.each<[string, History, string | undefined, string, boolean]>([
    ['keeps the first root after planned rotations', { served: 2 }, undefined, FIRST, false],
    ['keeps a later pin', { served: 2 }, SECOND, SECOND, false],
    ['keeps the pin of a root that is not served yet', { served: 1, afterLeak: 2 }, THIRD, THIRD, false],
    ['warns of a leaked root until the next is served', { served: 1, afterLeak: 2 }, undefined, FIRST, true],
    ['pins the root after a leak', { served: 2, afterLeak: 1 }, undefined, SECOND, false],
    ['leaves a leaked root', { served: 2, afterLeak: 2 }, SECOND, THIRD, false],
  ])('a Compose file %s, in both commands', async (_name, history, earlierPin, pin, isLeaked) => {
    const p = await prepared(history);
    if (earlierPin !== undefined) await p.init({ rootCa: earlierPin });
    expect(p.run('compose.yaml').pin).toBe(pin);
    const { warnings } = await p.init({ force: true });
    expect(warnings.some((text) => text.includes('pins a root that has leaked'))).toBe(isLeaked);
    const { text, said } = p.run('compose.yaml');
    expect(text).toBe(p.read('app-compose.json'));
    expect(said).toEqual(isLeaked ? [expect.stringContaining('has leaked')] : []);
  });

  it('a later pin also stays in another folder', async () => {
    const p = await prepared({ served: 2 });
    await p.init({ rootCa: SECOND, output: p.at('dev') });
    expect((await p.init({ force: true, output: p.at('dev') })).written).toEqual([]);
    expect(p.run('compose.yaml').text).toBe(p.read('dev/app-compose.json'));
    expect(p.run('dev/app-compose.json').said).toEqual([]);
  });

  it('`init` says that the keys change with the pin, and why', async () => {
    const p = await prepared({ served: 2, afterLeak: 1 });
    await p.init({ rootCa: FIRST });
    const refusal = await p.init().catch(String);
    expect(refusal).toMatch(/root has leaked and is replaced, so this version gets other keys[^]*id stays\./);
    expect((await p.init({ force: true })).warnings).toContainEqual(expect.stringContaining('gets other keys'));
    expect(await p.init({ rootCa: THIRD }).catch(String)).toMatch(/root changes, so this version gets other keys/);
    writeFileSync(p.at('compose.yaml'), `${p.read('compose.yaml')} # edited`);
    expect(await p.init().catch(String)).toContain('the keys stay');
  });

  it.each<[History, string, number]>([
    [{ served: 2 }, FIRST, 0],
    [{ served: 1, afterLeak: 2 }, FIRST, 1],
    [{ served: 2, afterLeak: 2 }, THIRD, 0],
  ])('the built-in application has a leaked root only with a warning: %j', async (history, pin, warnings) => {
    const { workspace } = await prepared(history);
    const root = systemRoot(workspace);
    expect([root.pin, readFileSync(root.certificate, 'utf8')]).toEqual([pin, CERTIFICATES[PINS.indexOf(pin)]]);
    writeApplication(workspace, builtInPin(workspace));
    const said: string[] = [];
    warnOfLeakedPin(workspace, (line) => said.push(line));
    expect(said).toHaveLength(warnings);
  });

  it('the built-in application leaves a leaked root when its file is removed, as the warning says', async () => {
    const { workspace } = await prepared({ served: 2, afterLeak: 2 });
    writeApplication(workspace, FIRST);
    expect(builtInPin(workspace)).toBe(FIRST);
    const said: string[] = [];
    warnOfLeakedPin(workspace, (line) => said.push(line));
    expect(said).toEqual([expect.stringContaining(`remove ${workspace.paths.compose}`)]);
    rmSync(workspace.paths.compose);
    expect(builtInPin(workspace)).toBe(THIRD);
  });

  it('a leaked root that is named, or is left in a file, is reported', async () => {
    const p = await prepared({ served: 2, afterLeak: 2 });
    expect((await p.init({ rootCa: FIRST })).warnings).toContainEqual(expect.stringContaining('has leaked'));
    expect(p.run('app-compose.json')).toMatchObject({ pin: FIRST, said: [expect.stringContaining('has leaked')] });
    const refusal = { text: '', kmsCode: undefined };
    expect(await stepToKeys(p.workspace, p.run('app-compose.json').app, refusal)).toContain('Give it the new root');
    expect(p.run('compose.yaml')).toMatchObject({ pin: THIRD, said: [expect.stringContaining('dstack init --force')] });
  });

  it('nothing is sealed under a leaked root, and the advice names the folder of its file', async () => {
    const p = await prepared({ served: 1, afterLeak: 2 });
    await p.init({ output: p.at('dev') });
    const command = `dstack init --force ${p.at('compose.yaml')} -o ${p.at('dev')}`;
    const options = { compose: p.at('dev/app-compose.json'), legacy: false, output: p.at('dev/.sealed-env') };
    const io = { readFile: async () => Buffer.from('TOKEN=a'), now: () => 0, out() {}, err() {} };
    await expect(sealFile('.env', options, io)).rejects.toThrow(
      `Activate the new root first, as docs/guides/after-a-leak.md says. To pin it, run \`${command}\``,
    );
    expect(p.run('dev/app-compose.json').said).toEqual([
      expect.stringContaining(`${command}\` in ${shellWord(process.cwd())},`),
    ]);
    const { warnings } = await p.init({ output: p.at('dev'), rootCa: THIRD, force: true });
    expect(warnings).toContainEqual(expect.stringContaining('Activate the new root before you seal'));
  });

  it('a foreign pin is refused, with the served root as advice, unless the policy names it', async () => {
    const [p, foreign] = [await prepared({ served: 1 }), newRoot()];
    await p.init({ osImage, rootCa: foreign });
    expect(() => p.run('app-compose.json')).toThrow(`key_provider_id to ${SECOND}`);
    expect(p.run('compose.yaml').pin).toBe(FIRST);
    p.write('policy.json', JSON.stringify({ rootEpochs: [{ caPubkey: foreign }] }));
    expect(p.run('app-compose.json').pin).toBe(foreign);
  });

  it('a damaged folder does not stop `init` for production', async () => {
    const p = await prepared({ served: 1 });
    for (const name of ['roots/0.json', 'kms-keys/served-epochs.json']) p.write(name, '{');
    expect((await p.init({ osImage, rootCa: newRoot() })).written).toHaveLength(2);
  });
});
