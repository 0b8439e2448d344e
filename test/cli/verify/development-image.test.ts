import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { verify } from '../../support/cli/machines.ts';
import { createWorkspace } from '../../support/development-kms.ts';
import { imageWith } from '../../support/images/image-variants.ts';
import { tdxLiteGuest } from '../../support/images/small-image-guests.ts';
import { archiveOf, hashOf, serveArchive, SMALL_IMAGE, temporaryFolder } from '../../support/images/small-image.ts';
import { attestationOf, legacyMachine } from '../../support/verifier/machines.ts';
import { OTHER_DEMANDS } from '../../support/verifier/one-check.ts';

const IMAGE = imageWith({ is_dev: true });

it.each([
  ['describes it', () => tdxLiteGuest(IMAGE), /^0 .*image type not checked/],
  ['does not describe it', () => legacyMachine(hashOf(IMAGE)), /^3 /],
])('names a development image by its folder or download, if the evidence %s', async (_, machine, withoutFiles) => {
  const { directory } = createWorkspace();
  const file = join(directory, 'evidence');
  writeFileSync(file, await attestationOf(machine()));
  const trust = { roots: [join(directory, 'tdx-root.pem')], collateral: join(directory, 'collateral.json') };
  const firstLine = (options: object) =>
    verify({ trust }, file, { accept: [...OTHER_DEMANDS, 'development-image'], ...options }).then(
      ({ status, lines }) => `${status} ${lines[0]}`,
    );
  const server = await serveArchive(archiveOf(IMAGE));
  const byHash = { osImage: hashOf(IMAGE), imageUrl: `${server.url}/{OS_IMAGE_HASH}` };
  for (const options of [{ osImage: temporaryFolder(IMAGE) }, byHash])
    expect(await firstLine(options)).toMatch(/^0 SIMULATED, operating system is a development image/);
  expect(server.asked).toHaveLength(1);
  const disguised = temporaryFolder({ ...IMAGE, 'metadata.json': SMALL_IMAGE['metadata.json'] ?? new Uint8Array() });
  expect(await firstLine({ osImage: disguised })).toMatch(/^1 REFUSED IMAGE_HASH_MISMATCH: metadata.json/);
  server.respond = (_request, response) => void response.writeHead(404).end();
  expect(await firstLine(byHash)).toMatch(withoutFiles);
});
