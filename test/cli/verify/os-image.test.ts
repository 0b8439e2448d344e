import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { vmConfigFields } from '../../../src/attestation/evidence/vm-config.ts';
import { machineShapeOf } from '../../../src/attestation/launch/acpi/shape.ts';
import { acpiDigests } from '../../../src/attestation/launch/acpi/tables.ts';
import { parseTdxImage } from '../../../src/attestation/launch/tdx-document.ts';
import { tdxMachineOf, tdxRegisters } from '../../../src/attestation/launch/tdx-registers.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { runVerify, type VerifyCommandOptions } from '../../../src/cli/verify/command.ts';
import { DEVELOPMENT_ROOT_FILES } from '../../../src/simulator/roots.ts';
import { bootedMachine } from '../../support/attestation/booted-machine.ts';
import { createWorkspace, NOW, testApp } from '../../support/development-kms.ts';
import {
  archiveOf,
  changedAt,
  hashOf,
  published,
  serveArchive,
  SMALL_IMAGE,
  temporaryFolder,
} from '../../support/images/small-image.ts';
import { vector } from '../../support/vectors.ts';
import { oneCheckOfCommand } from '../../support/verifier/one-check.ts';

const HASH = hashOf(SMALL_IMAGE);
const { directory } = createWorkspace();
let evidence: Uint8Array;

/** A machine that brings no measurements of its image. */
beforeAll(async () => {
  const vmConfig = { os_image_hash: HASH, cpu_count: 2, memory_size: 2 ** 32, qemu_version: '9.2.1' };
  const fields = vmConfigFields(JSON.stringify(vmConfig));
  const image = parseTdxImage(vector('images/image/measurement.tdx.cbor'));
  const registers = tdxRegisters(image, tdxMachineOf(fields), acpiDigests(machineShapeOf(fields)));
  const machine = bootedMachine({ app: testApp('of dstack 0.5'), registers, vmConfig });
  evidence = encodeAttestation(await machine.attest(new Uint8Array(64)));
});

async function verify(options: Partial<VerifyCommandOptions>): Promise<readonly [exit: number, text: string]> {
  const lines: string[] = [];
  const exit = await runVerify(
    {
      file: 'evidence',
      collateral: join(directory, 'collateral.json'),
      at: null,
      roots: Object.values(DEVELOPMENT_ROOT_FILES).map((file) => join(directory, file)),
      reportData: null,
      json: false,
      ...oneCheckOfCommand(options),
    },
    {
      readFile: async (name) => (name === 'evidence' ? evidence : readFileSync(name)),
      now: () => NOW,
      out: (line) => void lines.push(line),
      err: (line) => void lines.push(line),
    },
  );
  return [exit, lines.join('\n')];
}

describe('the OS image that is expected', () => {
  it('may be given by its files', async () => {
    expect(await verify({ osImage: temporaryFolder(SMALL_IMAGE) })).toEqual([
      0,
      expect.stringContaining(`image ${HASH}`),
    ]);
    const other = temporaryFolder(published(changedAt('bzImage', 5000)));
    expect(await verify({ osImage: other })).toEqual([1, expect.stringContaining('RTMR1_MISMATCH')]);
  });

  it('may be given by its hash, and where its files are', async () => {
    expect(await verify({ osImage: HASH })).toEqual([1, expect.stringContaining('IMAGE_NOT_VERIFIABLE')]);
    const server = await serveArchive(archiveOf(SMALL_IMAGE));
    const imageUrl = `${server.url}/{OS_IMAGE_HASH}`;
    expect(await verify({ osImage: HASH, imageUrl })).toEqual([0, expect.stringContaining(`image ${HASH}`)]);
    server.respond = (_request, response) => void response.writeHead(503).end();
    expect(await verify({ osImage: HASH, imageUrl })).toEqual([3, expect.stringContaining('answered 503')]);
    server.respond = (_request, response) => void response.end('<html>a captive portal</html>');
    expect(await verify({ osImage: HASH, imageUrl })).toEqual([3, expect.stringContaining('damaged')]);
    const replayed = await verify({ osImage: HASH, imageUrl, challenge: '77' });
    expect(replayed).toEqual([1, expect.stringContaining('REFUSED REPORT_DATA_MISMATCH')]);
  });

  it('is a mistake if it is neither', async () => {
    expect(await verify({ osImage: join(directory, 'nowhere') })).toEqual([2, expect.stringContaining('--os-image')]);
    expect(await verify({ osImage: HASH, imageUrl: 'http://localhost/image' })).toEqual([
      2,
      expect.stringContaining('{OS_IMAGE_HASH}'),
    ]);
  });
});
