import { readdirSync, readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { type Platform, PLATFORMS } from '../../../src/attestation/tee-variant.ts';
import { MACHINE_KINDS } from '../../../src/cli/dev/platforms.ts';
import { machineNamed } from '../../support/any-platform.ts';
import { plainBoot, withVtpm } from '../../support/attestation/with-vtpm.ts';
import { machineOf } from '../../support/development-kms.ts';
import { app, otherImage } from '../../support/kms/callers.ts';
import { everyMethod, kmsForEveryPlatform, RELEASED } from '../../support/kms/every-release.ts';

const machineOn = (platform: Platform) => machineNamed(MACHINE_KINDS[platform].machine, app);
const inProject = (project: string | null) =>
  withVtpm(machineOf(app, { imageHash: otherImage }), plainBoot(otherImage), project);
const released = everyMethod(RELEASED);
const refused = (reason: string) => everyMethod(expect.stringContaining(reason));

describe.each([
  ['a policy file', undefined],
  ['the policy service', 'auto'],
])('under %s', (_, calls) => {
  it("of the 25 pairs of named platform and caller's platform, only equal ones get anything", async () => {
    const kms = await kmsForEveryPlatform({}, calls);
    const machines = new Map(PLATFORMS.map((platform) => [platform, machineOn(platform)]));
    for (const named of PLATFORMS) {
      await kms.allow([...machines.values()], { platforms: [named] });
      for (const [caller, machine] of machines)
        expect(await kms.outcomes(machine), `${named} is named, and ${caller} calls`).toEqual(
          caller === named ? released : refused(`platform ${caller} is not allowed`),
        );
    }
  });

  it("an application's entry without platforms admits TDX and enclaves, and the entry of the KMSs any", async () => {
    const kms = await kmsForEveryPlatform({}, calls);
    await kms.allow(PLATFORMS.map(machineOn), { platforms: undefined });
    for (const platform of PLATFORMS)
      expect(await kms.outcomes(machineOn(platform)), platform).toEqual(
        ['tdx', 'nitro'].includes(platform)
          ? released
          : { ...refused(`${platform} is not allowed by this policy entry: one without`), 'KMS.GetKmsKey': RELEASED },
      );
  });

  it('projects admit only their own machines, and imply GCP', async () => {
    const open = ['8', '18446744073709551614', '18446744073709551615'];
    const kms = await kmsForEveryPlatform({ gcp_projects: open }, calls);
    const machines = [inProject('18446744073709551615'), machineOn('tdx')] as const;
    const gcpProjects = [7, '18446744073709551615'];
    await kms.allow(machines, { gcpProjects });
    expect(await kms.outcomes(machines[0])).toEqual(released);
    expect(await kms.outcomes(inProject('18446744073709551614'))).toEqual(
      refused('18446744073709551614 is not allowed'),
    );
    expect(await kms.outcomes(inProject(null))).toEqual(refused('names no project'));
    expect(await kms.outcomes(machines[1])).toEqual(refused('platform tdx is not allowed'));

    await kms.allow(machines, { gcpProjects, platforms: ['tdx', 'gcp-tdx'] });
    expect(await kms.outcomes(machines[1])).toEqual(released);
    expect(await kms.outcomes(inProject('8'))).toEqual(refused('project 8 is not allowed'));
  });
});

describe('the gate of GCP', () => {
  it('is closed by default, and stops that platform alone', async () => {
    const kms = await kmsForEveryPlatform({ gcp_projects: undefined });
    await kms.allow([machineOn('gcp-tdx'), machineOn('tdx')]);
    expect(await kms.outcomes(machineOn('gcp-tdx'))).toEqual(refused('is not enabled: core.gcp_projects is empty'));
    expect(await kms.outcomes(machineOn('tdx'))).toEqual(released);
  });

  it('when it names projects, stops the others whatever the policy says', async () => {
    const kms = await kmsForEveryPlatform({ gcp_projects: ['7'] });
    await kms.allow([inProject('7'), machineOn('tdx')]);
    expect(await kms.outcomes(inProject('7'))).toEqual(released);
    const log = readdirSync(kms.auditFolder).find((name) => name.endsWith('.jsonl'));
    expect(readFileSync(`${kms.auditFolder}/${log}`).includes('"gcpProject":"7"')).toBe(true);
    expect(await kms.outcomes(inProject('8'))).toEqual(
      refused('not enabled for project 8, which is not in core.gcp_projects'),
    );
    expect(await kms.outcomes(inProject(null))).toEqual(refused('names no project'));
    expect(await kms.outcomes(machineOn('tdx'))).toEqual(released);
  });
});
