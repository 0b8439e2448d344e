import type { DescService } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { SpiffeWorkloadAPI } from '../../gen/spiffe/workload/workload_pb.js';
import { GUEST_API_MOUNTS, guestMounts, TAPPD_MOUNTS, workerMounts } from '../../src/guest-agent/handlers/mounts.js';
import { ADMIN_MOUNTS, KMS_MOUNTS } from '../../src/kms/handlers/mounts.js';
import { ONBOARD_MOUNTS } from '../../src/onboard/handlers/onboard.js';
import { VERIFIER_MOUNTS } from '../../src/verifier/handlers/verifier.js';
import { OpenapiDocument } from '../support/openapi.js';

/** In the order in which hints name them. */
const MOUNTS: Record<string, readonly { readonly mount: string | null; readonly service: DescService }[]> = {
  'guest-agent': [...guestMounts({ hasTdx: true }), { mount: null, service: SpiffeWorkloadAPI }],
  kms: KMS_MOUNTS,
  onboard: ONBOARD_MOUNTS,
  worker: workerMounts({ hasTdx: true }),
  verifier: VERIFIER_MOUNTS,
  admin: ADMIN_MOUNTS,
  tappd: TAPPD_MOUNTS,
  'guest-api': GUEST_API_MOUNTS,
};

const CALLS = Object.keys(MOUNTS).flatMap((on) => new OpenapiDocument(on).calls.map((call) => ({ on, ...call })));

/** Plain URLs that belong to one listener, unlike `/health`. */
function urlsOf(listener: string): string[] {
  const others = CALLS.filter(({ on }) => on !== listener);
  return CALLS.filter(({ path }) => /^\/[a-z]+$/.test(path) && !others.some((call) => call.path === path)).map(
    ({ verb, path }) => `${verb.toUpperCase()} ${path}`,
  );
}

it('the catalogue is up to date: `npx vitest run hints-catalogue -u` writes it', async () => {
  const rows = Object.entries(MOUNTS).flatMap(([listener, mounts]) => [
    ...mounts
      .filter(({ mount }) => !mount?.endsWith('/v0'))
      .map(({ mount, service }) => [listener, service.typeName, mount, service.methods.map(({ name }) => name).join()]),
    ...urlsOf(listener).map((url) => [listener, null, null, url]),
  ]);
  await expect(`// Written by \`npx vitest run hints-catalogue -u\` from the mounts and the protos. Do not edit.

/** Listener, service, prpc mount and calls. Names only, so that no process loads the descriptors of another. */
// oxfmt-ignore
export const CATALOGUE = [
${rows.map((row) => `  ${JSON.stringify(row)},`).join('\n')}
] as const;
`).toMatchFileSnapshot('../../src/http/hints/catalogue.ts');
});
