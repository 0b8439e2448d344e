// The stand-ins of the test machines do what the real boot flow and VMM did.
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { hex } from '../../src/lib/encoding/hex.ts';
import { TESTED_UPSTREAM_TAG } from '../../src/lib/tested-upstream.ts';
import {
  eventsBeforeDisk,
  eventsBeforeKeys,
  keyRequestFields,
  mrConfigDocument,
} from '../support/machine/guest/formats.ts';
import { OS_IMAGES, vmConfigs } from '../support/machine/os-images.ts';
import { RECORDED_BOOTS, recording } from '../support/upstream/recordings.ts';

it('the manual names the tested release', () => {
  const page = readFileSync(new URL('../../docs/reference/platforms.md', import.meta.url), 'utf8');
  expect(page).toContain(`| **upstream dstack ${TESTED_UPSTREAM_TAG.slice(1)}** |`);
});

it('the OS image with the tested boot flow has the name of the tested release', () => {
  expect(OS_IMAGES).toHaveProperty([`dstack-${TESTED_UPSTREAM_TAG.slice(1)}`, 'release'], 'tested');
});

describe.for(RECORDED_BOOTS)('the boot %s', (name) => {
  const { composeFile, appId, pin, launch, events, requests, keys } = recording(name);
  const instanceId = Buffer.from(new Map(events).get('instance-id') ?? '', 'hex');
  const identity = { composeFile, appId: Buffer.from(appId, 'hex'), instanceId };
  const { app_epoch = 0, pubkey = '' } = keys.key_provider.Kms ?? {};
  // On SEV-SNP the VMM pins the current epoch by itself.
  const pinned = launch.platform === 'sev-snp' ? app_epoch : (pin ?? undefined);

  it('measures the same events', () => {
    const facts = { provider: { name: 'kms', id: pubkey }, osImageHash: launch.imageHash, epochs: { app_epoch } };
    const measured = [...eventsBeforeKeys('tested', identity), ...eventsBeforeDisk('tested', facts)];
    const asHex = measured.map(([event, payload = '']) => [event, hex(Buffer.from(payload))]);
    expect([...asHex, ['system-ready', '']]).toEqual(events);
  });

  it('asks for keys with the same fields', () => {
    const { message } = requests.find(({ target }) => target === '/prpc/GetAppKey?json') ?? {};
    expect({ api_version: 1, vm_config: launch.vmConfig, ...keyRequestFields({ app_epoch: pinned }) }).toEqual(message);
  });

  it('gets the same mr_config, or none without a pin', () => {
    const hasPin = pinned !== undefined || composeFile.includes('key_provider_id');
    expect(hasPin ? mrConfigDocument(identity, pinned) : '').toBe(launch.mrConfig);
  });
});

it('the VM configuration has no field that the real VMM lacks', () => {
  const real = JSON.parse(recording('tdx').launch.vmConfig);
  const image = Object.values(OS_IMAGES).find(({ release }) => release === 'tested') ?? OS_IMAGES['dstack-0.5.11'];
  const { written } = vmConfigs(
    image,
    'tdx',
    { vcpu: real.cpu_count, memory: real.memory_size / 2 ** 20 },
    real.qemu_version,
  );
  const text = expect.any(String);
  const ofImage = { os_image_hash: text, tdx_measurement: { checksum_file: text, measurement: text } };
  expect(JSON.parse(written)).toMatchObject(ofImage);
  expect(real).toMatchObject({ ...JSON.parse(written), ...ofImage });
});
