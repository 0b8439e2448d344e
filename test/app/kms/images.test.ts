import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { type Log, SILENT } from '../../../src/lib/log/log.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { vmConfigFields } from '../../../src/attestation/evidence/vm-config.ts';
import { machineShapeOf } from '../../../src/attestation/launch/acpi/shape.ts';
import { acpiDigests } from '../../../src/attestation/launch/acpi/tables.ts';
import { parseTdxImage } from '../../../src/attestation/launch/tdx-document.ts';
import { tdxMachineOf, tdxRegisters } from '../../../src/attestation/launch/tdx-registers.ts';
import { bootedMachine } from '../../support/attestation/booted-machine.ts';
import { testApp } from '../../support/development-kms.ts';
import { snpGuest, tdxLiteGuest } from '../../support/images/small-image-guests.ts';
import { archiveOf, hashOf, serveArchive, SMALL_IMAGE, temporaryFolder } from '../../support/images/small-image.ts';
import { getKey, reconfigured, verifyingKms } from '../../support/images/verifying-kms.ts';
import { vector } from '../../support/vectors.ts';

// Machines ask a KMS that has no list of images for a key.

const warnings: string[] = [];
const log: Log = { ...SILENT, warn: (_, text) => void warnings.push(text ?? '') };

describe.each([
  ['TDX lite', tdxLiteGuest()],
  ['SEV-SNP', await snpGuest()],
])('%s', (_name, guest) => {
  it('gets a key from a KMS without a list of images', async () => {
    expect(await getKey(await verifyingKms(), guest)).toHaveProperty('key');
  });

  it('gets none with the name of another image', async () => {
    const other = (config: string): string =>
      config.replace(
        /("os_image_hash":")(..)/,
        (_, name: string, byte: string) => name + (byte === '00' ? '01' : '00'),
      );
    expect(await getKey(await verifyingKms(), reconfigured(guest, other))).toMatchObject({ code: 'UNAUTHORIZED' });
  });
});

it('a KMS that cannot store images says so at its start, and serves the machines that need none', async () => {
  const file = join(temporaryFolder({ file: new Uint8Array() }), 'file');
  const errors: string[] = [];
  const image = { download_url: 'http://127.0.0.1:1/{OS_IMAGE_HASH}', cache_dir: file };
  const port = await verifyingKms(image, {}, { ...SILENT, error: (_, text) => void errors.push(text ?? '') });
  expect(errors).toContain(
    `core.image.cache_dir: ${file} is not a folder, so machines whose OS image must be downloaded get no keys`,
  );
  expect(await getKey(port, tdxLiteGuest())).toHaveProperty('key');
});

it('ACPI tables that do not fit the machine are refused, unless the operator allows any for its image', async () => {
  const moreCpus = (config: string): string => config.replace('"cpu_count":2', '"cpu_count":3');
  const machine = reconfigured(tdxLiteGuest(), moreCpus);
  const { stack } = await machine.attest(new Uint8Array(64));
  const { os_image_hash: hash } = JSON.parse(stack.config) as { os_image_hash: string };
  expect(await getKey(await verifyingKms(), machine)).toMatchObject({
    code: 'UNAUTHORIZED',
    error: expect.stringContaining('acpi-loader mismatch') as string,
  });
  expect(await getKey(await verifyingKms({ insecure_allow_any_acpi_tables: [hash] }, {}, log), machine)).toHaveProperty(
    'key',
  );
  expect(warnings).toContain('accepted without a check, as core.image allows for this image');
});

describe('a machine that brings no measurements of its image', () => {
  const vmConfig = { os_image_hash: hashOf(SMALL_IMAGE), cpu_count: 2, memory_size: 2 ** 32, qemu_version: '9.2.1' };

  /** Machines of dstack 0.5 are all like this. */
  async function legacyMachine(): Promise<EvidenceSource> {
    const fields = vmConfigFields(JSON.stringify(vmConfig));
    const image = parseTdxImage(vector('images/image/measurement.tdx.cbor'));
    const registers = tdxRegisters(image, tdxMachineOf(fields), acpiDigests(machineShapeOf(fields)));
    return bootedMachine({ app: testApp('of dstack 0.5'), registers, vmConfig });
  }

  it('gets a key from a KMS that fetches the image', async () => {
    const server = await serveArchive(archiveOf(SMALL_IMAGE));
    const image = { download_url: `${server.url}/mr_{OS_IMAGE_HASH}.tar.gz`, cache_dir: temporaryFolder() };
    expect(await getKey(await verifyingKms(image), await legacyMachine())).toHaveProperty('key');
    expect(server.asked).toEqual([`/mr_${vmConfig.os_image_hash}.tar.gz`]);
    server.close();
    // Another KMS, or the same after a restart, finds it in the directory.
    expect(await getKey(await verifyingKms(image), await legacyMachine())).toHaveProperty('key');
  });

  it('is told that its image cannot be fetched, but not the address of the server', async () => {
    const server = await serveArchive(new Uint8Array());
    server.respond = (_request, response) => void response.writeHead(404).end();
    const image = { download_url: `${server.url}/{OS_IMAGE_HASH}`, cache_dir: temporaryFolder() };
    const told = (reason: string): object => ({
      code: 'INTERNAL_ERROR',
      error: expect.stringMatching(`OS image ${vmConfig.os_image_hash}: the image server ${reason}$`) as string,
    });
    expect(await getKey(await verifyingKms(image), await legacyMachine())).toMatchObject(told('answered 404'));
    server.respond = (request) => void request.socket.destroy();
    expect(await getKey(await verifyingKms(image), await legacyMachine())).toMatchObject(told('does not answer'));
  });

  it('gets none without the files of its image, and causes no download if the policy does not allow the image', async () => {
    const machine = await legacyMachine();
    const cacheDir = temporaryFolder();
    expect(await getKey(await verifyingKms({ cache_dir: cacheDir }), machine)).toMatchObject({ code: 'UNAUTHORIZED' });
    const server = await serveArchive(archiveOf(SMALL_IMAGE));
    const image = { download_url: `${server.url}/{OS_IMAGE_HASH}`, cache_dir: cacheDir };
    const policy = join(temporaryFolder(), 'policy.json');
    const { appId, composeHash } = testApp('of dstack 0.5');
    const apps = { [appId.toString('hex')]: { composeHashes: [composeHash.toString('hex')], allowAnyDevice: true } };
    writeFileSync(policy, JSON.stringify({ osImages: ['00'.repeat(32)], apps }));
    const strict = await verifyingKms(image, { auth_api: { type: 'file', file: { path: policy } } });
    expect(await getKey(strict, machine)).toMatchObject({ code: 'MEASUREMENT_NOT_FOUND' });
    expect(server.asked).toEqual([]);
  });
});
