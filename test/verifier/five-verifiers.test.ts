// Each verifier gets an expect file and nothing else, apart from its trust in the simulated vendor.
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { MACHINE_KINDS } from '../../src/cli/dev/platforms.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { machineOf } from '../support/development-kms.ts';
import { root } from '../support/packed-package.ts';
import { fiveVerifiers, OUTDATED, type Said, statementBy } from '../support/verifier/five-verifiers.ts';
import { attestationOf, machineOn } from '../support/verifier/machines.ts';
import { identityOf, serveTls, siteChallenge } from '../support/verifier/sites.ts';
import { scratch } from '../support/native/addon.ts';
import { verify } from '../support/cli/machines.ts';

const [OWN, PROXY] = [identityOf('site'), identityOf('proxy')];
const KMS = { name: 'kms', id: 'c5'.repeat(91) } as const;
const HOSTS_KMS = { name: 'kms', id: 'ba'.repeat(91) } as const;

async function withKeysOf(kms: object, platform: 'tdx' | 'gcp-tdx' = 'tdx') {
  const made = machineOn(platform);
  await made.machine.emitEvent?.('key-provider', Buffer.from(JSON.stringify(kms)));
  return made;
}

const { machine, composeHash, osImageHash } = await withKeysOf(KMS);
const FILE = { version: 1, composeHashes: [composeHash], osImages: [osImageHash], kmsRoots: [KMS.id] };
const { kmsRoots: _, ...WITHOUT_KMS } = FILE;
const onGcp = await withKeysOf(KMS, 'gcp-tdx');
const ofHost = await withKeysOf(HOSTS_KMS);
const OF_GCP = { ...FILE, osImages: [onGcp.osImageHash] };

const siteOf = async (source = machine, identity = OWN, named = [OWN]) =>
  (await serveTls(identity, (challenge) => statementBy(source, challenge, named))).url;
const five = (outcome: unknown) => ({ command: outcome, node: outcome, sdk: outcome, service: outcome, page: outcome });
const refusedFor = (check: string) => ({ accepted: false, failed: expect.arrayContaining([check]) });
const UNSEEN = { accepted: true, summary: expect.stringContaining('connection not checked') };

it('all five accept the right site', async () => {
  const { live, saved } = await fiveVerifiers();
  const whole = { accepted: true, summary: 'SIMULATED, application, operating system and KMS as expected' };
  expect(await live(await siteOf(), FILE)).toMatchObject({ ...five(whole), sdk: UNSEEN, page: UNSEEN });
  const challenge = siteChallenge();
  expect(await saved(await statementBy(machine, challenge, [OWN]), FILE, challenge)).toMatchObject(five(UNSEEN));
});

it.each<[string, string, (verifiers: Awaited<ReturnType<typeof fiveVerifiers>>) => Promise<Said>]>([
  [
    'no expectation',
    'compose-hash',
    async ({ saved }, challenge = siteChallenge()) =>
      saved(await statementBy(machine, challenge, [OWN]), null, challenge),
  ],
  ['a saved recording', 'report-data', async ({ saved }) => saved({ attestation: await attestationOf(machine) }, FILE)],
  [
    'a site that plays a recording',
    'report-data',
    async ({ live }) => live((await serveTls(OWN, () => statementBy(machine, siteChallenge(), [OWN]))).url, FILE),
  ],
  ['outdated firmware', 'tcb-status', async () => (await fiveVerifiers(OUTDATED)).live(await siteOf(), FILE)],
  ['GCP, where no platform is named', 'platform', async ({ live }) => live(await siteOf(onGcp.machine), OF_GCP)],
  [
    'GCP, where no project is named',
    'gcp-project',
    async ({ live }) => live(await siteOf(onGcp.machine), { ...OF_GCP, platforms: ['gcp-tdx'] }),
  ],
  [
    "a stranger's GCP project",
    'gcp-project',
    async ({ live }) => live(await siteOf(onGcp.machine), { ...OF_GCP, gcpProjects: ['7'] }),
  ],
  ["keys from the host's KMS", 'kms-root', async ({ live }) => live(await siteOf(ofHost.machine), FILE)],
  [
    "keys from the host's KMS, where none is named",
    'kms-root',
    async ({ live }) => live(await siteOf(ofHost.machine), WITHOUT_KMS),
  ],
])('all five refuse %s', async (_name, check, ask) => {
  expect(await ask(await fiveVerifiers())).toMatchObject(five(refusedFor(check)));
});

it.each([
  ['forwards', [OWN]],
  ['drops', []],
])('a proxy that %s the statement is refused by all that see the connection', async (_name, named) => {
  const said = await (await fiveVerifiers()).live(await siteOf(machine, PROXY, named), FILE);
  expect(said).toMatchObject({ ...five(refusedFor('connection')), sdk: UNSEEN, page: UNSEEN });
});

it("an expect file of 0.7's init gives the verdict that 0.7 has recorded for it", async () => {
  const release = join(root, 'test/vectors/releases/0.7.0');
  const text = execFileSync('tar', ['-xOzf', join(release, 'stored.tar.gz'), './project/expect.json'], {
    encoding: 'utf8',
  });
  const file = JSON.parse(text) as Record<'composeHashes' | 'osImages' | 'kmsRoots', [string]> & { appId: string };
  const recorded = [
    ...readFileSync(join(release, 'stored.txt'), 'utf8').matchAll(/^verdict with expect\.json, (\S+) = "(\w+)"$/gm),
  ];
  expect([file, recorded.length]).toMatchObject([{ strict: true }, 18]);

  const imageHash = Buffer.from(file.osImages[0], 'hex');
  const app = { appId: Buffer.from(file.appId, 'hex'), composeHash: Buffer.from(file.composeHashes[0], 'hex') };
  const boot = {
    ...app,
    instanceId: Buffer.alloc(20, 1),
    keyProvider: { ...KMS, id: file.kmsRoots[0] },
    storageFs: 'zfs',
  };
  const { vmConfig, launches } = MACHINE_KINDS.tdx.image(imageHash);
  const url = await siteOf(machineOf(app, { app: boot, imageHash, vmConfig: JSON.stringify(vmConfig) }));
  const { trust } = await fiveVerifiers();
  const folder = await scratch();
  const [expectFile, knownMeasurements] = [join(folder, 'expect.json'), join(folder, 'images.json')];
  writeFileSync(knownMeasurements, JSON.stringify({ [hex(imageHash)]: launches }));
  for (const content of [text, JSON.stringify({ ...file, strict: false })]) {
    writeFileSync(expectFile, content);
    const options = { expect: expectFile, knownMeasurements, accept: ['simulated'], json: true };
    const { status, lines } = await verify({ trust }, url, options);
    const { checks } = JSON.parse(lines.join('')) as { checks: { name: string; tier: string }[] };
    expect([status, Object.fromEntries(checks.map(({ name, tier }) => [name, tier]))]).toEqual([
      0,
      Object.fromEntries(recorded.map(([, name, tier]) => [name, tier])),
    ]);
  }
});
