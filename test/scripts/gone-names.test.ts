import { expect, it } from 'vitest';
import { namesInChangelog, withoutStep } from '../../scripts/compat/gone-names.ts';

const CHANGELOG = `# Changelog

## 0.8.0

Remove \`core.profile\`, and write \`handover = "insecure-always"\` for \`"policy"\`. The field \`weaknesses\` and \`--old\` are gone. So is accept.

## 0.7.0

It adds \`core.accept\`.
`;
const TODAY = [
  'kms core.handover exists',
  'kms core.persist exists',
  'dstack kms --config <value>',
  'admin GET /prpc/GetStatus response.version: string',
];
const lacking = (fact: string): string[] =>
  withoutStep([fact], TODAY, namesInChangelog(CHANGELOG, '0.8.0')).map((line) => line.replace(/,.*/, ''));

it.each([
  'kms core.profile accepts "strict-4"',
  'kms core.handover defaults to "policy"',
  'kms core.handover accepts "policy"',
  'admin GET /prpc/GetStatus response.weaknesses[].id: string',
  'dstack kms --old <value>',
])('has a step for: %s', (fact) => expect(lacking(fact)).toEqual([]));

it.each([
  ['kms core.accept exists', 'accept'],
  ['kms core.persist defaults to true', 'persist'],
  ['kms core.handover accepts "never"', 'never'],
  ['kms core.table.profile exists', 'table'],
  ['admin GET /prpc/GetStatus response.version: number', 'version'],
  ['dstack kms check --old', 'check'],
])('has no step for: %s', (fact, name) => expect(lacking(fact)).toEqual([name]));
