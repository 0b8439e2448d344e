// The Verifier service and `dstack verify` on inputs that were made after public reports.
import { createHash } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { expect, it } from 'vitest';
import { readRoot } from '../../../../src/attestation/roots/given-roots.ts';
import { vendorRoots } from '../../../../src/attestation/roots/vendor-roots.ts';
import { verify } from '../../../support/cli/machines.ts';
import { capture, captureJson, capturePath, captureText } from '../../../support/conformance.ts';
import { archiveOf, hashOf, serveArchive, temporaryFolder } from '../../../support/images/small-image.ts';
import { startTestVerifier } from '../../../support/verifier/running-verifier.ts';
import { COLLATERAL_WITHOUT_AMD_LISTS } from '../../../support/verifier/verdicts.ts';
import { OTHER_DEMANDS } from '../../../support/verifier/one-check.ts';

const AT = 1_798_362_000;
const CHALLENGE = '5a17c0de'.repeat(8);
const COMPOSE = 'images/image/app-compose.json';
const tdx = (name: string): string => `reports-0.3/tdx/${name}`;
const rootIn = (path: string): Uint8Array => readRoot(capture(path), path).raw;
const filesIn = (folder: string) =>
  Object.fromEntries(readdirSync(capturePath(folder)).map((name) => [name, capture(`${folder}/${name}`)]));
const IMAGE = filesIn('images/image');
const DEVELOPMENT = { ...IMAGE, ...filesIn(tdx('dev-image')) };

/** The image is served as a release has it, in one folder. */
async function judgesOf(file: string, image: typeof IMAGE) {
  const members = Object.entries(image).map(([name, bytes]) => [`dstack-0.5.12/${name}`, bytes]);
  const imageUrl = `${(await serveArchive(archiveOf(Object.fromEntries(members)))).url}/{OS_IMAGE_HASH}`;
  const { post, client } = await startTestVerifier({
    clock: () => AT,
    roots: { ...vendorRoots(), tdx: rootIn(tdx('root.pem')) },
    collateral: captureText(tdx('collateral.json')),
    settings: { image_download_url: imageUrl },
  });
  const trust = { roots: [capturePath(tdx('root.pem'))], collateral: capturePath(tdx('collateral.json')) };
  const evidenceText = captureText(tdx(file));
  return {
    upstream: (await post('/verify', evidenceText)).json,
    /** The first line, on which the service and the command agree, with the image's folder and with its URL. */
    async firstLine(...names: string[]): Promise<string> {
      const demands = { accept: ['simulated', 'unpinned-kms', ...names], challenge: CHALLENGE };
      const composeHash = createHash('sha256').update(capture(COMPOSE)).digest('hex');
      const { summary, accepted } = await client.verify({
        evidenceText,
        composeHash,
        osImageHash: hashOf(image),
        ...demands,
      });
      for (const named of [{ osImage: temporaryFolder(image) }, { osImage: hashOf(image), imageUrl }]) {
        const options = { ...demands, ...named, at: String(AT), compose: capturePath(COMPOSE) };
        const { status, lines } = await verify({ trust }, capturePath(tdx(file)), options);
        expect([status, lines[0]]).toEqual([
          accepted ? 0 : 1,
          `${summary}, judged at 2026-12-27T09:00:00Z and not now`,
        ]);
      }
      return summary;
    },
  };
}

it('refuses a lite machine with the ACPI tables of another shape', async () => {
  const { upstream, firstLine } = await judgesOf('other-tables.json', IMAGE);
  expect(upstream).toMatchObject({ is_valid: false, details: { quote_verified: true, os_image_hash_verified: false } });
  expect(await firstLine()).toMatch(/^REFUSED ACPI_TABLES_MISMATCH/);
});

it('names a development image', async () => {
  const { upstream, firstLine } = await judgesOf('dev-machine.json', DEVELOPMENT);
  expect(upstream).toMatchObject({ is_valid: true, details: { os_image_is_dev: true } });
  expect(await firstLine()).toMatch(/^REFUSED WARNING_NOT_ACCEPTED: .*development image/);
  expect(await firstLine('development-image')).toMatch(/^SIMULATED, operating system is a development image/);
});

it('accepts a machine of dstack 0.5 by the archive of its release', async () => {
  const { upstream, firstLine } = await judgesOf('machine-0.5.json', IMAGE);
  expect(upstream).toMatchObject({ is_valid: true, details: { os_image_is_dev: false } });
  expect(await firstLine()).toBe(
    'SIMULATED, KMS not pinned, application and operating system as expected, connection not checked',
  );
});

it.each(['no-minimum', 'sealed-by-chip'])(
  'gives the SEV-SNP firmware of %s no status without a minimum',
  async (name) => {
    const root = rootIn('reports-0.3/snp/root.pem');
    const roots = { ...vendorRoots(), sevSnp: { Milan: root, Genoa: root, Turin: root } };
    const { post } = await startTestVerifier({ clock: () => AT, roots });
    expect((await post('/verify', captureText(`reports-0.3/snp/${name}.json`))).json).toMatchObject({
      is_valid: true,
      details: { tcb_status: null, revocation_checked: false, boot_info: { tcbStatus: '' } },
    });
  },
);

it("does not call a real SEV-SNP machine valid without AMD's revocation list", async () => {
  const { post, client } = await startTestVerifier({
    clock: () => 1_790_000_000,
    roots: vendorRoots(),
    collateral: COLLATERAL_WITHOUT_AMD_LISTS,
  });
  const evidenceText = captureText('images/sev-snp-attestation.json');
  expect(
    (await client.verify({ evidenceText, accept: [...OTHER_DEMANDS, 'OutOfDate'], platforms: { anyOf: ['sev-snp'] } }))
      .summary,
  ).toMatch(/^GENUINE, .*revocation not checked/);
  expect((await post('/verify', evidenceText)).json).toMatchObject({
    is_valid: false,
    reason: expect.stringContaining('no current revocation list'),
  });
});

it.each([
  [{}, true],
  [{ cpu_count: 4 }, false],
  [{ cpu_count: 64 }, false],
  [{ swtpm: true }, false],
])('a real TDX machine whose configuration is changed by %j is valid: %s', async (changed, isValid) => {
  const collateral = captureText('field/tdx/image-v4.collateral.json');
  const { post } = await startTestVerifier({ clock: () => 1_785_110_400, roots: vendorRoots(), collateral });
  const answer = captureJson<{ vm_config: string }>('field/tdx/image-v4-getquote.json');
  const request = { ...answer, vm_config: JSON.stringify({ ...JSON.parse(answer.vm_config), ...changed }) };
  expect((await post('/verify', request)).json).toMatchObject({ is_valid: isValid, details: { quote_verified: true } });
});
