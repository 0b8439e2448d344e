import { expect, it } from 'vitest';
import { createDemoCertificate } from '../../src/guest-agent/demo-cert.ts';
import { certificateEnd } from '../../src/lib/x509/certificate-end.ts';
import { certificatePem } from '../../src/lib/x509/pem.ts';
import { issueRootCa } from '../../src/lib/x509/profiles.ts';
import { defaultValidity } from '../../src/lib/x509/validity.ts';
import { keys } from '../support/kms/root-keys.ts';

it('replaces the certificate of Info once it has ended, and not before', async () => {
  let [time, issued] = [200_000_000, 0];
  const fresh = async () => {
    issued++;
    return { certificateChain: [certificatePem(issueRootCa(keys.rpcKey, defaultValidity(time)))] };
  };
  const demo = createDemoCertificate({
    tlsKeys: { fresh } as never,
    now: () => time * 1000,
    clock: () => time,
    onError: () => undefined,
  });
  await demo.request();
  time += 86_400;
  demo.current();
  expect(issued).toBe(1);
  time = 1_800_000_000;
  demo.current();
  await demo.request();
  expect([issued, certificateEnd(demo.current()) > time]).toEqual([2, true]);
});
