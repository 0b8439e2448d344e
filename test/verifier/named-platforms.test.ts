import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { type Platform, PLATFORMS } from '../../src/attestation/tee-variant.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../src/simulator/tpm/tpm-pki.ts';
import { startMachine } from '../support/cli/machines.ts';
import { call } from '../support/running-agent.ts';
import { fourVerifiers, type Question } from '../support/verifier/four-verifiers.ts';
import { OTHER_DEMANDS } from '../support/verifier/one-check.ts';

/** Asks the command, the library, the page and the service, which must agree. */
async function verifiersOf(platform: Platform) {
  const machine = await startMachine(platform, { tls: 'off' });
  const evidence = Buffer.from(
    JSON.stringify((await call(null, `${machine.url}/attestation?challenge=01`, null)).json),
  );
  const code = platform === 'nitro' ? { osImage: machine.osImage } : { compose: readFileSync(machine.composeFile) };
  const ask = await fourVerifiers(machine);
  return async (more: Partial<Question>) => {
    const question = { evidence, ...code, accept: OTHER_DEMANDS, ...more };
    const byFile = await ask({ ...question, inFile: true });
    const byOptions = await ask({ ...question, inFile: false });
    for (const answer of [
      byFile.command,
      byFile.page,
      byFile.service,
      byOptions.command,
      byOptions.page,
      byOptions.service,
    ])
      expect(answer).toEqual(byFile.library);
    return byFile.verdict;
  };
}

const placeOf = (platform: Platform) => ({
  platforms: [platform],
  gcpProjects: platform === 'gcp-tdx' ? [DEVELOPMENT_GCP_PROJECT] : undefined,
});

it.each(PLATFORMS)(
  'evidence of %s passes where that platform is named, and none of the four others',
  async (caller) => {
    const verdictOn = await verifiersOf(caller);
    for (const named of PLATFORMS)
      expect(await verdictOn(placeOf(named)), named).toMatchObject(
        named === caller ? { accepted: true } : { refusal: { code: 'PLATFORM_MISMATCH' } },
      );
    expect((await verdictOn({ gcpProjects: [DEVELOPMENT_GCP_PROJECT] }))?.accepted).toBe(caller === 'gcp-tdx');
    expect(await verdictOn({ gcpProjects: ['7'], platforms: [...PLATFORMS] })).toMatchObject(
      caller === 'gcp-tdx' ? { refusal: { code: 'GCP_PROJECT_MISMATCH' } } : { accepted: true },
    );

    const isUsual = caller === 'tdx' || caller === 'nitro';
    expect((await verdictOn({}))?.refusal?.code).toBe(isUsual ? undefined : 'PLATFORM_MISMATCH');
    if (caller === 'gcp-tdx')
      expect((await verdictOn({ platforms: [caller] }))?.refusal?.code).toBe('EXPECTATION_MISSING');

    const signed = (await verdictOn({}))?.claims['appInfo'] as { mrAggregated: string };
    const measured = await verdictOn({ ...placeOf(caller), measurement: signed.mrAggregated });
    const hasVtpm = caller === 'gcp-tdx' || caller === 'nitro-tpm';
    expect(measured?.imageVouchedBy).toBe(hasVtpm ? 'vtpm' : 'tee');
    expect(measured?.summary.endsWith('vTPM vouches for the image')).toBe(hasVtpm);
  },
);

it('a demand that could never be checked is an error', async () => {
  const verdictOn = await verifiersOf('tdx');
  for (const wrong of [
    { platforms: ['gcp'] },
    { gcpProjects: ['my-project'] },
    { platforms: ['tdx'], gcpProjects: ['7'] },
  ])
    expect(await verdictOn(wrong)).toBeNull();
});
