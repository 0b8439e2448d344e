import { expect, it } from 'vitest';
import { type HandoverDependencies, handoverRows } from '../../../src/kms/handlers/handover.ts';

it.each([
  ['bindSession', 'half a MiB of evidence in hex', 1024 * 1024],
  ['getKmsKey', 'a VM configuration that describes a whole image', 128 * 1024],
] as const)('%s has room for %s', (method, _content, bytes) => {
  const row = handoverRows('rpc', () => ({}) as HandoverDependencies)[method];
  expect(row).toHaveProperty(
    'options.maxBody',
    expect.toSatisfy((limit: number) => limit > bytes),
  );
});
