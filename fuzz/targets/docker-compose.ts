import { type ComposeSource, readDockerCompose } from '../../src/cli/shared/compose/docker-compose.ts';
import { warningsOf } from '../../src/cli/shared/compose/warnings/all.ts';
import { isVariableName } from '../../src/lib/crypto/sealed-env/variables.ts';
import { check, type Target } from '../engine/target.ts';

const WORDS = [
  '&a ',
  '*a',
  '<<: ',
  '!reset ',
  '!override ',
  '${A:-',
  '$$',
  '---\n',
  ': |\n',
  'extends: ',
  'null',
  '__proto__',
];

const warnings = (source: ComposeSource): string =>
  warningsOf(source, { allowed_envs: source.variables, key_provider: 'kms' }).join();

/** Docker Compose files, and the warnings about them. */
export const target: Target = {
  maxLength: 1 << 12,
  refusals: new Set(['FORMAT_INVALID']),
  dictionary: WORDS.map((text) => Buffer.from(text)),
  mutators: [],
  run: (input) => {
    const source = readDockerCompose(input);
    check(source.variables.every(isVariableName), 'every variable can be sealed');
    check(
      warnings(readDockerCompose(Buffer.from(source.text))) === warnings(source),
      'the measured text reads the same',
    );
  },
};
