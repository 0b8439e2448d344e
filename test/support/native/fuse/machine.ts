import type { DevelopmentApp } from '../../../../src/simulator/boot-events.ts';

// The machine of the mounted devices, shared by the process that serves them and the tests.

/** Seed of all development keys. */
export const seed: Uint8Array = Uint8Array.from({ length: 32 }, (_, i) => 64 + i);

/** Stands for the SHA-256 of the OS image. */
export const imageHash: Uint8Array = new Uint8Array(32).fill(0x33);

/** The application the machine runs. */
export const app: DevelopmentApp = {
  appId: new Uint8Array(20).fill(0xa0),
  composeHash: new Uint8Array(32).fill(0xc0),
  instanceId: new Uint8Array(20).fill(0x10),
  keyProvider: { name: 'kms', id: '3059' },
  storageFs: 'zfs',
};
