import { expect, it } from 'vitest';
import { dstack } from '../../../support/bin/run-dstack.ts';
import { capture, capturePath } from '../../../support/conformance.ts';
import { UNPATCHED_RTMR1 } from '../../../support/images/image-variants.ts';
import { temporaryFolder } from '../../../support/images/small-image.ts';
import { ONE_CHECK } from '../../../support/verifier/one-check.ts';

const field = (path: string): string => capturePath(`field/${path}`);

async function run(...args: readonly string[]): Promise<string> {
  const { status, stdout, stderr } = await dstack(args);
  return `${status} ${stdout.toString()}${stderr}`;
}

it('verifies a real TDX machine by its image document of version 4', async () => {
  const image = '1440bbf5b3a79bcef4bb6013d82d52c12d53fe8d19c21c65fb6b636865179ca1';
  const options = ['--at', '1785110400', '--collateral', field('tdx/image-v4.collateral.json'), '--os-image', image];
  const output = await run('verify', field('tdx/image-v4-getquote.json'), ...options, ...ONE_CHECK);
  expect(output).toMatch(/^0 .*operating system +as expected/s);
  expect(output).toMatch(/firmware +up to date/);
});

it.each(['1G', '2G', '2560M', '64G'])('measures a normalized kernel as shipped with %s of memory', async (memory) => {
  const from = (folder: string, ...names: readonly string[]): Record<string, Uint8Array> =>
    Object.fromEntries(names.map((name) => [name, capture(`${folder}/${name}`)]));
  const folder = temporaryFolder({
    ...from('field/normalized', 'metadata.json', 'sha256sum.txt'),
    ...from('images/image', 'ovmf.fd', 'bzImage', 'initramfs.cpio.gz'),
  });
  expect(await run('image', 'measure', folder, '--cpus', '2', '--memory', memory)).toMatch(
    new RegExp(`^0 .*rtmr1 +${UNPATCHED_RTMR1}`, 's'),
  );
});

it.each([
  ['features-1.bin', /^0 .*operating system +as expected/s],
  ['attestation-v5.bin', /^0 .*operating system +as expected/s],
  ['features-debug-swap.bin', /^1 .*guest_features is 0x21, with DebugSwap/s],
])('checks the image and SEV features of %s', async (file, expected) => {
  const image = 'f69c8e5031ec2b269bbc08839ce02cb98ee255d695626f941f4b37b95946d352';
  const options = ['--at', '1790000000', '--root', field('snp/development-root.pem'), '--os-image', image];
  expect(await run('verify', field(`snp/${file}`), ...options, ...ONE_CHECK, '--accept=OutOfDate')).toMatch(expected);
});
