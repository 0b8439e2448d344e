/** An input that the verifier has left out. */
export type Need = 'code' | 'image' | 'challenge' | 'platform' | 'project' | 'KMS root' | 'minimum' | 'revocation list';

/** The inputs of one front end, each as the object of "give". */
export type InputNames = Readonly<Record<Exclude<Need, 'platform'>, string>> & {
  readonly platform: (name: string) => string;
  readonly accept: (names: readonly string[]) => string;
};

export const LIBRARY_INPUTS: InputNames = {
  code: 'the expect file as the expected values, or expected.composeHash',
  image: 'expected.osImageHash',
  challenge: 'expected.challenge',
  platform: (name) => `expected.platforms: ["${name}"]`,
  project: 'expected.gcpProjects',
  'KMS root': 'expected.kmsRoots',
  minimum: 'sevSnpTcbRequirements',
  'revocation list': 'amdCertificates',
  accept: (names) => `accept: ${JSON.stringify(names)}`,
};
