import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { developmentGcpPcr0 } from '../../../src/simulator/gcp/gcp-firmware.ts';
import { IMAGE, launchMeasurements, machineOf } from '../../support/development-kms.ts';
import { archiveOf, hashOf, published, serveArchive, SMALL_IMAGE } from '../../support/images/small-image.ts';
import { reconfigured } from '../../support/images/verifying-kms.ts';
import { APP, attestationOf, legacyMachine, machineOn } from '../../support/verifier/machines.ts';
import { startTestVerifier } from '../../support/verifier/running-verifier.ts';

it('/health answers as upstream does', async () => {
  const { url } = await startTestVerifier();
  expect(await (await fetch(`${url}/health`)).json()).toEqual({ status: 'ok', service: 'dstack-verifier' });
  expect((await fetch(`${url}/verify`)).status).toBe(404);
});

it('warns at its start of a cache that it cannot write', async () => {
  const warn = vi.fn();
  const settings = { image_cache_dir: '/dev/null/cache', image_download_url: 'http://127.0.0.1:1/{OS_IMAGE_HASH}' };
  await startTestVerifier({ settings, log: { ...SILENT, warn } });
  expect(warn).toHaveBeenCalledWith(
    { setting: 'image_cache_dir', reason: '/dev/null is not a folder' },
    expect.any(String),
  );
});

it('names the option for another port when its own is taken', async () => {
  const port = Number(new URL((await startTestVerifier()).url).port);
  await expect(startTestVerifier({ settings: { port } })).rejects.toThrow(
    `port ${port} of 127.0.0.1 is in use: choose another with --port`,
  );
});

describe('POST /verify', () => {
  it("takes an agent's whole response, whose quote is in base64", async () => {
    const { post } = await startTestVerifier();
    const body = { attestation: await attestationOf(machineOn('tdx').machine), quote: 'BAACAIEAzw==' };
    expect((await post('/verify', body)).json).toMatchObject({ is_valid: true });
  });

  it.each([
    ['tdx', 'dstack-tdx', 'UpToDate'],
    ['gcp-tdx', 'dstack-gcp-tdx', 'UpToDate'],
    ['nitro', 'dstack-nitro-enclave', null],
    ['nitro-tpm', 'dstack-aws-nitro-tpm', 'UpToDate'],
    ['sev-snp', 'dstack-amd-sev-snp', null],
  ] as const)('verifies the image that a machine on %s names', async (platform, variant, status) => {
    const { post } = await startTestVerifier({ settings: { image: { gcp_pcr0: [hex(developmentGcpPcr0())] } } });
    const { machine, osImageHash, composeHash } = machineOn(platform);
    expect((await post('/verify', { attestation: await attestationOf(machine) })).json).toMatchObject({
      is_valid: true,
      reason: null,
      details: {
        os_image_hash_verified: true,
        acpi_tables_verified: platform === 'tdx',
        os_image_is_dev: null,
        tee_variant: variant,
        ...(platform === 'sev-snp' ? { revocation_checked: true } : {}),
        tcb_status: status,
        app_info: { compose_hash: composeHash, os_image_hash: osImageHash },
        boot_info: { teeVariant: variant, composeHash, osImageHash, tcbStatus: status ?? '' },
      },
    });
    for (const named of ['00'.repeat(32), '']) {
      const other = reconfigured(machine, (config) => config.replace(osImageHash, named));
      expect((await post('/verify', { attestation: await attestationOf(other) })).json).toMatchObject({
        is_valid: false,
        details: { os_image_hash_verified: false, app_info: null },
      });
    }
  });

  it('refuses GCP while its registers may be among the mistakes in the list', async () => {
    const settings = { image: { gcp_pcr0: [hex(developmentGcpPcr0())] } };
    const { post, directory } = await startTestVerifier({ settings });
    const request = { attestation: await attestationOf(machineOn('gcp-tdx').machine) };
    expect((await post('/verify', request)).json).toMatchObject({ is_valid: true });
    const registers = { pcr2: '11'.repeat(32), rtmr1: '22'.repeat(48), rtmr2: '33'.repeat(48) };
    writeFileSync(join(directory, 'images.json'), JSON.stringify({ mistyped: [registers] }));
    expect((await post('/verify', request)).json['is_valid']).not.toBe(true);
    const other = { attestation: await attestationOf(machineOn('tdx').machine) };
    expect((await post('/verify', other)).json).toMatchObject({ is_valid: true });
  });

  it('says that it has not computed the ACPI tables of an image that the operator lists', async () => {
    const { post } = await startTestVerifier({ measurements: { [hex(IMAGE)]: [launchMeasurements(IMAGE)] } });
    expect((await post('/verify', { attestation: await attestationOf(machineOf(APP)) })).json).toMatchObject({
      is_valid: true,
      details: { acpi_tables_verified: false },
    });
  });

  it('downloads the image of a machine of dstack 0.5 once, and reports what its metadata says', async () => {
    const metadata = JSON.parse(Buffer.from(SMALL_IMAGE['metadata.json'] ?? []).toString()) as object;
    const changed = Buffer.from(JSON.stringify({ ...metadata, is_dev: true, version: '0.5.9' }));
    const image = published({ ...SMALL_IMAGE, 'metadata.json': changed });
    const server = await serveArchive(archiveOf(image));
    const { post } = await startTestVerifier({ settings: { image_download_url: `${server.url}/{OS_IMAGE_HASH}` } });
    const request = { attestation: await attestationOf(legacyMachine(hashOf(image))) };
    for (const { json } of await Promise.all(Array.from({ length: 20 }, () => post('/verify', request))))
      expect(json).toMatchObject({
        is_valid: true,
        details: { acpi_tables_verified: true, os_image_is_dev: true, os_image_version: '0.5.9' },
      });
    expect(server.asked).toEqual([`/${hashOf(image)}`]);
  });

  it('uses no VM configuration from beside an attestation', async () => {
    const { post } = await startTestVerifier();
    const { machine } = machineOn('tdx');
    const { stack } = await machine.attest(new Uint8Array(64));
    const attestation = await attestationOf(reconfigured(machine, () => ''));
    expect((await post('/verify', { attestation, vm_config: stack.config })).json).toMatchObject({ is_valid: false });
  });

  it('keeps its statuses for requests that it cannot process', async () => {
    const { post } = await startTestVerifier();
    const { platform } = await machineOn('tdx').machine.attest(new Uint8Array(64));
    const quote = platform.kind === 'tdx' ? hex(platform.quote) : '';
    const invalid = [{}, { quote }, { attestation: quote }, { attestation: '00' }, { quote: '00', event_log: '[]' }];
    for (const body of [...invalid, { quote, event_log: 'no JSON' }, { quote: null, debug: true }])
      expect(await post('/verify', body)).toMatchObject({
        status: 200,
        json: { is_valid: false, details: { quote_verified: false } },
      });
    for (const [body, status] of [
      ['{', 400],
      ['', 400],
      ['7', 422],
      [{ quote: 'no hex' }, 422],
      [{ quote, event_log: [] }, 422],
      [{ quote: '00'.repeat(2 ** 20) }, 413],
    ] as const)
      expect((await post('/verify', body)).status, JSON.stringify(body).slice(0, 40)).toBe(status);
  });
});
