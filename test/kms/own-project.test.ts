import { expect, it } from 'vitest';
import { ownProjectProblem } from '../../src/kms/release-gate.js';
import { plainBoot, withVtpm } from '../support/attestation/with-vtpm.js';
import { IMAGE, machineOf } from '../support/development-kms.js';
import { app } from '../support/kms/callers.js';
import { DEFAULT_GATES } from '../support/kms/gates.js';

it.each([
  ['7', null, null],
  ['7', ['7'], null],
  ['7', ['8'], expect.stringContaining('project 7, which is not in core.gcp_projects')],
  [null, ['8'], expect.stringContaining('names no project')],
])('a KMS in project %s with the projects %j warns if it excludes its own', async (own, gcpProjects, problem) => {
  const { platform } = await withVtpm(machineOf(app), plainBoot(IMAGE), own).attest(new Uint8Array(64));
  expect(ownProjectProblem(platform, { ...DEFAULT_GATES, gcpProjects })).toEqual(problem);
});
