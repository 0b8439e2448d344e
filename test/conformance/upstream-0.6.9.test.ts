// Evidence of real boots of upstream dstack 0.6.9 on simulated devices, and of a real Turin machine with 0.6.7.
import { describe, expect, it } from 'vitest';
import { readRoot } from '../../src/attestation/roots/given-roots.ts';
import { vendorRoots } from '../../src/attestation/roots/vendor-roots.ts';
import { measureImage } from '../../src/cli/image/measure.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { verifyOn } from '../support/cli/verify-files.ts';
import { capture, captureJson, capturePath, captureText } from '../support/conformance.ts';
import { startTestVerifier } from '../support/verifier/running-verifier.ts';

interface Answer {
  readonly details: { readonly app_epoch: number | null; readonly tee_variant: string };
}

const AT = '2027-01-10T02:00:00Z';
const ROOTS = ['trust/tdx-root.pem', 'trust/sev-snp-genoa-root.pem'] as const;
const at = (name: string): string => `upstream-0.6.9/${name}`;
const rootIn = (name: string): Uint8Array => readRoot(capture(at(name)), name).raw;
const verify = verifyOn((name) => capture(at(name)));
const SIMULATED = { at: AT, roots: [...ROOTS], collateral: 'trust/collateral.json' };

describe.each([
  ['evidence/snp-app-epoch-0.bin', 'evidence/snp-app-epoch-0.verdict.json'],
  ['evidence/snp-secure-tsc-app-epoch-1.bin', 'evidence/snp-secure-tsc-app-epoch-1.verdict.json'],
  ['evidence/tdx-seal.bin', 'evidence/tdx-seal.verdict.json'],
  ['tdx-pinned/attestation.bin', 'tdx-pinned/verdict.json'],
])('%s', (file, verdict) => {
  const answer = captureJson<Answer>(at(verdict));

  it("gets the answer of upstream's verifier", async () => {
    const roots = vendorRoots();
    const { post } = await startTestVerifier({
      clock: () => Date.parse(AT) / 1000,
      roots: { ...roots, tdx: rootIn(ROOTS[0]), sevSnp: { ...roots.sevSnp, Genoa: rootIn(ROOTS[1]) } },
      collateral: captureText(at('trust/collateral.json')),
    });
    const ours = answer.details.tee_variant === 'dstack-amd-sev-snp' ? { revocation_checked: true } : {};
    const { json } = await post('/verify', { attestation: hex(capture(at(file))) });
    expect(json).toEqual({ ...answer, details: { ...answer.details, ...ours } });
  });

  it('has its app epoch shown by `dstack verify`', async () => {
    const { app_epoch: appEpoch } = answer.details;
    expect(await verify({ ...SIMULATED, file })).toMatchObject({ exit: 0, verdict: { claims: { appEpoch } } });
    const { out } = await verify({ ...SIMULATED, file, json: false });
    expect(/^ +app epoch +(\d+)$/m.exec(out.join('\n'))?.[1]).toBe(appEpoch?.toString());
  });
});

it('`dstack image measure` gives the values of a real boot', async () => {
  const { json, text } = await measureImage(capturePath(at('measure/image')), {
    cpus: '2',
    memory: '2G',
    qemu: '9.2.1',
    compose: capturePath(at('measure/app-compose.json')),
    appId: 'aeb973648e3b316989ed4606a229d16a8e3bb5c1',
    configId: true,
    configIdVersion: '3',
  });
  const { claims } = (await verify({ ...SIMULATED, file: 'measure/attestation.bin' })).verdict;
  // The host of this boot had PCI hotplug on.
  const { starting, running } = json.with_hotplug?.[0] ?? {};
  expect(text.join('\n')).toMatch(new RegExp(`${starting?.mr_aggregated}\\n.*${running?.mr_aggregated}`));
  expect(claims).toMatchObject({
    appEpoch: 0,
    appInfoBootTime: { mrSystem: starting?.mr_system, mrAggregated: starting?.mr_aggregated },
    appInfo: { mrSystem: running?.mr_system, mrAggregated: running?.mr_aggregated },
  });
  expect([starting?.mr_aggregated, running?.mr_aggregated]).toEqual([
    '665d0257f6ba505beaa48bc5afaf7dba960d0587e62f6c9e1e56930d18ae91a3',
    '0a8df2387f95c2c7061ef1ade9d58a3d6d0df689dd496f506ba88ea326142927',
  ]);
});

it('a real Turin machine with a report of version 5 is genuine, and booted the image that it names', async () => {
  const given = {
    file: 'turin/sev_snp_turin_v5_attestation.bin',
    amdCert: ['turin/sev_snp_turin_v5_vcek.pem', 'turin/sev_snp_turin_v5_ask.pem'],
    at: AT,
  };
  const { osImageHash } = (await verify(given)).verdict.claims['appInfo'] as { osImageHash: string };
  expect(await verify({ ...given, osImage: osImageHash })).toMatchObject({
    exit: 0,
    verdict: { simulated: false, imageVouchedBy: 'tee', claims: { launch: { reportVersion: 5, cpuFamily: 0x1a } } },
  });
});
