import type { GpuStatement } from './gpu-statement.ts';

/** The GPUs, and by how sure it is what is said about them. */
export function gpuFacts(gpus: readonly GpuStatement[]): readonly (readonly [string, string])[] {
  const [first] = gpus;
  if (first === undefined) return [];
  const { claimed } = first;
  const speaker =
    claimed.by === 'expected-code' ? 'The application and its system say' : 'Code that you did not name says';
  const words = claimed.confidentialComputing === null ? UNMEASURED : MEASURED;
  const tolerated = new Set(
    gpus.flatMap(({ proven }) => [
      ...proven.measurements.mismatched.map((index) => `measurement ${index} differs`),
      ...(proven.revocation === 'on-hold' ? ['NVIDIA has put a signer of reference measurements on hold'] : []),
    ]),
  );
  return [
    ...gpus.map(({ proven }): readonly [string, string] => [
      proven.kind === 'gpu' ? 'GPU' : 'switch',
      [
        `${proven.chip} ${proven.ueid}`,
        ...(proven.driverVersion === null ? [] : [`driver ${proven.driverVersion}`]),
        `VBIOS ${proven.vbiosVersion}`,
      ].join(', '),
    ]),
    ['proven', 'NVIDIA made them, they signed for this answer, and their firmware is as NVIDIA published it'],
    ...[...tolerated].map((text) => ['except', text] as const),
    ['claimed', `${speaker} that ${words.claimed}`],
    ['unproven', words.unproven],
  ];
}

const MEASURED = {
  claimed: 'this machine booted with them, in confidential mode, without developer tools',
  unproven: 'that the host does not relay them from elsewhere, that they are still there, and what runs on them',
};
/** On SEV-SNP no event about GPUs is measured. */
const UNMEASURED = {
  claimed: 'this machine asked them itself',
  unproven: `${MEASURED.unproven}; on this platform also that it booted with them, and their confidential mode`,
};
