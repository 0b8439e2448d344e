import { readDockerCompose } from '../../src/cli/init/docker-compose.js';
import { isVariableName } from '../../src/lib/crypto/sealed-env/variables.js';
import { check, type Target } from '../engine/target.js';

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

/** Docker Compose files, and the warnings about them. */
export const target: Target = {
  maxLength: 1 << 12,
  refusals: new Set(['FORMAT_INVALID']),
  dictionary: WORDS.map((text) => Buffer.from(text)),
  mutators: [],
  run: (input) => {
    const { text, variables, warnings } = readDockerCompose(input);
    check(variables.every(isVariableName), 'every variable can be sealed');
    check(readDockerCompose(Buffer.from(text)).warnings.join() === warnings.join(), 'the measured text reads the same');
  },
};
