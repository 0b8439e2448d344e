// @ts-check
// Writes the evidence of `dstack simulator` from the other files of fixtures/simulator. Run it, after a build, when
// one of them changes.
import { createHash, createPublicKey } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { encodeAttestation } from '../dist/src/attestation/wire/decode.js';
import { bootEvents } from '../dist/src/simulator/boot-events.js';
import { createDevelopmentTdx } from '../dist/src/simulator/tdx/tdx-platform.js';

/** @param {string} name */
const file = (name) => new URL(`../fixtures/simulator/${name}`, import.meta.url);
/** @param {string | Buffer} data */
const sha256 = (data) => createHash('sha256').update(data).digest();

const keys = JSON.parse(readFileSync(file('appkeys.json'), 'utf8'));
const sysConfig = JSON.parse(readFileSync(file('sys-config.json'), 'utf8'));
const imageHash = Buffer.from(JSON.parse(sysConfig.vm_config).os_image_hash, 'hex');
const kmsKey = createPublicKey(keys.key_provider.None.key).export({ type: 'spki', format: 'der' });

const events = bootEvents(
  {
    // The ids of upstream's simulator, which tests of clients expect. The signature in appkeys.json covers the first.
    appId: Buffer.from('5bb4ff9a3837357f19dc176407a5709c62eb6c56', 'hex'),
    instanceId: Buffer.from('1691ed1b47506cad7d08834668691d88246f5b1f', 'hex'),
    composeHash: sha256(readFileSync(file('app-compose.json'))),
    keyProvider: { name: 'kms', id: kmsKey.toString('hex') },
    storageFs: 'zfs',
  },
  1,
);
const keyProviderAt = events.findIndex(({ event }) => event === 'key-provider');

const machine = createDevelopmentTdx({
  seed: sha256('dstack simulator'),
  clock: () => Date.now() / 1000,
  imageHash,
  app: { events: events.toSpliced(keyProviderAt, 0, { event: 'os-image-hash', payload: imageHash, version: 1 }) },
  vmConfig: JSON.stringify(sysConfig),
});
writeFileSync(file('attestation.bin'), encodeAttestation(await machine.attest(new Uint8Array(64))));
